%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Performs the store operations of this node's entities, a few statements at a time.  The
%% entity types that use the same connections share one writer.
%%
%% ```
%%   entity --job--> copy --> lane --> statement --> replies to the callers
%%      ^                                  |
%%      '-------- acknowledgement ---------'
%% '''
%%
%% A batch needs no timer: it is what has queued up while the last statements ran.  The writer never
%% waits for an entity, a caller or the store.
-module(holt_writer).

-behaviour(gen_server).

-export([submit/4, confirm/3, cancel/1, read/3]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).
%% For spawn
-export([perform/3, await_read/3]).

-include("holt_writer.hrl").

%% A statement that takes longer lets another one start, since the cause may be its own.
-define(SLOW_MS, 500).
-define(BATCH_BYTES, (1 bsl 20)).
-define(CONFIRM_MS, 5000).

-record(statement, {
    lane :: holt_writer_lanes:name(),
    store :: holt_entity_store:store(),
    entities :: [pid(), ...],
    began :: integer(),
    timer :: reference(),
    is_slow = false :: boolean()
}).

-record(batch, {
    entities = [] :: [pid()],
    calls = [] :: [[term()]],
    keys = #{} :: #{binary() => []},
    bytes = 0 :: non_neg_integer()
}).

-record(data, {
    copies = #{} :: #{pid() => holt_writer_copy:copy()},
    lanes :: holt_writer_lanes:lanes(),
    statements = #{} :: #{pid() => #statement{}},
    slow = 0 :: non_neg_integer(),
    %% When the store has last answered.
    answered :: integer()
}).

%% @doc Hands over a job of the calling entity.  It gets `{holt_writer, Number, Result, Unsent}'.
-spec submit(Writer :: pid(), holt_entity_store:store(), Key :: binary(), #job{}) -> ok.
submit(Writer, Store, Key, Job) ->
    gen_server:cast(Writer, {submit, self(), Store, Key, Job}).

%% @doc Has the store check an entity's token for another process, which gets its reply if the token
%% is good.
-spec confirm(Writer :: pid(), Entity :: pid(), holt_writer_copy:waiter()) -> ok.
confirm(Writer, Entity, Waiter) ->
    Until = holt_deadline:new(?CONFIRM_MS),
    Job = #job{operation = renew, class = background, waiters = [Waiter], until = Until},
    gen_server:cast(Writer, {confirm, Entity, Job}).

%% @doc Ends the calling entity's load with the result `cancelled', unless it has started.
-spec cancel(Writer :: pid()) -> ok.
cancel(Writer) ->
    gen_server:cast(Writer, {cancel, self()}).

%% @doc Runs a read when it is its turn.  Each has a process of its own, because to the writer the
%% failure of a process's job is final.
-spec read(Writer :: pid(), holt_entity_store:store(), holt_entity_store:read()) ->
    {ok, list()} | {error, term()}.
read(Writer, Store, Read) ->
    {_, Monitor} = spawn_monitor(?MODULE, await_read, [Writer, Store, Read]),
    receive
        {'DOWN', Monitor, process, _, {read, Rows}} -> {ok, Rows};
        {'DOWN', Monitor, process, _, {error, {store_error, Reason}}} -> {error, Reason};
        {'DOWN', Monitor, process, _, Reason} -> {error, Reason}
    end.

%% @private
-spec await_read(pid(), holt_entity_store:store(), holt_entity_store:read()) -> no_return().
await_read(Writer, Store, Read) ->
    Monitor = monitor(process, Writer),
    Until = holt_deadline:new(holt_entity_store:timeout(Store)),
    Job = #job{operation = {read, Read}, class = class(Read), until = Until},
    ok = submit(Writer, Store, <<>>, Job),
    receive
        {holt_writer, _, Result, _} -> exit(Result);
        {'DOWN', Monitor, process, _, Reason} -> exit(Reason)
    end.

-spec class(holt_entity_store:read()) -> poll | background.
class({due, _Searches, _Now, _Max}) -> poll;
class({list, _After, _Max}) -> background.

%% The priority keeps its mailbox short among thousands of busy entities.
-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, Name, [{spawn_opt, [{priority, high}]}]).

%% @private
-spec init(Name :: atom()) -> {ok, #data{}}.
init(Name) ->
    _ = process_flag(trap_exit, true),
    {ok, #data{lanes = holt_writer_lanes:new(Name), answered = erlang:monotonic_time()}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({submit, Entity, Store, Key, Job}, Data) ->
    Submit = fun(Copy) -> holt_writer_copy:submit(Job, Copy) end,
    {noreply, dispatch(update(Entity, Submit, admit(Entity, Store, Key, Data)))};
handle_cast({confirm, Entity, Job}, Data) ->
    Submit = fun(Copy) -> holt_writer_copy:submit(Job, Copy) end,
    {noreply, dispatch(update(Entity, Submit, Data))};
handle_cast({cancel, Entity}, Data) ->
    {noreply, update(Entity, fun holt_writer_copy:cancel/1, Data)};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({'EXIT', Pid, Reason}, #data{statements = All} = Data) when is_map_key(Pid, All) ->
    {Statement, Ended} = end_statement(Pid, Data),
    Results =
        case Reason of
            {results, Each} -> Each;
            _ -> unknown(Reason, Statement)
        end,
    {noreply, dispatch(finish(Statement, Results, note_answer(Statement, Ended)))};
handle_info({timeout, _, {slow, Pid}}, #data{statements = All} = Data) when is_map_key(Pid, All) ->
    #statement{store = Store} = Statement = map_get(Pid, All),
    Ms = max(0, holt_entity_store:timeout(Store) - ?SLOW_MS),
    Slow = Statement#statement{timer = erlang:start_timer(Ms, self(), {late, Pid}), is_slow = true},
    {noreply, dispatch(Data#data{statements = All#{Pid := Slow}, slow = Data#data.slow + 1})};
handle_info({timeout, _, {late, Pid}}, #data{statements = All} = Data) when is_map_key(Pid, All) ->
    true = exit(Pid, kill),
    {Statement, Ended} = end_statement(Pid, Data),
    Failed = finish(Statement, unknown(timeout, Statement), Ended),
    {noreply, dispatch(refuse_if_silent(Statement, Failed))};
handle_info({resume, Entities}, Data) ->
    Resume = fun(Entity, Next) -> update(Entity, fun holt_writer_copy:resume/1, Next) end,
    {noreply, dispatch(lists:foldl(Resume, Data, Entities))};
%% Its waiting job is dropped, since a late load would fence its successor.
handle_info({'DOWN', _, process, Entity, _}, #data{copies = Copies} = Data) ->
    {noreply, Data#data{copies = maps:remove(Entity, Copies)}};
handle_info(_Message, Data) ->
    {noreply, Data}.

-spec admit(pid(), holt_entity_store:store(), Key :: binary(), #data{}) -> #data{}.
admit(Entity, _Store, _Key, #data{copies = Copies} = Data) when is_map_key(Entity, Copies) ->
    Data;
admit(Entity, Store, Key, #data{copies = Copies} = Data) ->
    _ = monitor(process, Entity),
    Data#data{copies = Copies#{Entity => holt_writer_copy:new(Entity, Store, Key)}}.

-spec update(pid(), fun((Copy) -> Copy), #data{}) -> #data{} when Copy :: holt_writer_copy:copy().
update(Entity, Fun, #data{copies = Copies} = Data) ->
    case Copies of
        #{Entity := Copy} -> replace(Entity, Copy, Fun(Copy), Data);
        #{} -> Data
    end.

%% A copy that changes its lane stays listed in the old one, where it is skipped.
-spec replace(pid(), Before :: Copy, Copy, #data{}) -> #data{} when Copy :: holt_writer_copy:copy().
replace(Entity, Before, Copy, #data{copies = Copies, lanes = Lanes} = Data) ->
    Replaced = Data#data{copies = Copies#{Entity := Copy}},
    case {holt_writer_copy:lane(Before), holt_writer_copy:lane(Copy)} of
        {Same, Same} ->
            Replaced;
        {_, none} ->
            Replaced;
        {_, Lane} ->
            Store = holt_writer_copy:store(Copy),
            Replaced#data{lanes = holt_writer_lanes:add(Lane, Store, Entity, Lanes)}
    end.

%%--------------------------------------------------------------------
%% Starting statements

-spec dispatch(#data{}) -> #data{}.
dispatch(#data{lanes = Lanes} = Data) ->
    case holt_writer_lanes:next(Lanes) of
        {Lane, Store} ->
            case has_place(holt_entity_store:places(Store), Data) of
                true -> dispatch(serve(Lane, Store, Data));
                false -> Data
            end;
        none ->
            Data
    end.

-spec has_place({pos_integer(), pos_integer()} | unlimited, #data{}) -> boolean().
has_place(unlimited, _Data) ->
    true;
has_place({Max, MaxWithSlow}, #data{statements = All, slow = Slow}) ->
    map_size(All) - Slow < Max andalso map_size(All) < MaxWithSlow.

-spec serve(holt_writer_lanes:name(), holt_entity_store:store(), #data{}) -> #data{}.
serve(Lane, Store, #data{lanes = Lanes} = Data) ->
    {Batch, Filled} = fill(Lane, holt_writer_lanes:size_max(Lane, Lanes), #batch{}, Data),
    Rest = holt_writer_lanes:taken(Lane, Filled#data.lanes),
    start(Lane, Store, Batch, Filled#data{lanes = Rest}).

-spec fill(holt_writer_lanes:name(), Max :: pos_integer(), #batch{}, #data{}) ->
    {#batch{}, #data{}}.
fill(Lane, Max, #batch{keys = Keys, bytes = Bytes} = Batch, #data{lanes = Lanes} = Data) ->
    HasRoom = map_size(Keys) < Max andalso Bytes < ?BATCH_BYTES,
    case HasRoom andalso holt_writer_lanes:out(Lane, Lanes) of
        {Entity, Rest} ->
            {Larger, Next} = include(Entity, waiting(Lane, Entity, Data), Batch, Data),
            fill(Lane, Max, Larger, Next#data{lanes = Rest});
        _FullOrEmpty ->
            {Batch, Data}
    end.

-spec waiting(holt_writer_lanes:name(), pid(), #data{}) -> holt_writer_copy:copy() | none.
waiting(Lane, Entity, #data{copies = Copies}) ->
    case is_map_key(Entity, Copies) andalso holt_writer_copy:lane(map_get(Entity, Copies)) of
        Lane -> map_get(Entity, Copies);
        _ -> none
    end.

-spec include(pid(), holt_writer_copy:copy() | none, #batch{}, #data{}) -> {#batch{}, #data{}}.
include(_Entity, none, Batch, Data) ->
    {Batch, Data};
include(Entity, Copy, #batch{keys = Keys} = Batch, #data{copies = Copies} = Data) ->
    Key = holt_writer_copy:key(Copy),
    case is_map_key(Key, Keys) orelse holt_writer_copy:start(holt_deadline:new(0), Copy) of
        %% In one statement, two copies of an entity would get the same token.
        true ->
            self() ! {resume, [Entity]},
            {Batch, Data#data{copies = Copies#{Entity := holt_writer_copy:pause(Copy)}}};
        {expired, Idle} ->
            {Batch, Data#data{copies = Copies#{Entity := Idle}}};
        {Arguments, Started} ->
            Larger = #batch{
                entities = [Entity | Batch#batch.entities],
                calls = [Arguments | Batch#batch.calls],
                keys = Keys#{Key => []},
                bytes = Batch#batch.bytes + holt_writer_copy:bytes(Copy)
            },
            {Larger, Data#data{copies = Copies#{Entity := Started}}}
    end.

-spec start(holt_writer_lanes:name(), holt_entity_store:store(), #batch{}, #data{}) -> #data{}.
start(_Lane, _Store, #batch{entities = []}, Data) ->
    Data;
start(Lane, Store, #batch{calls = Calls} = Batch, Data) ->
    Began = erlang:monotonic_time(),
    Operation = holt_writer_lanes:operation(Lane),
    Pid = spawn_link(?MODULE, perform, [Store, Operation, lists:reverse(Calls)]),
    Ms = min(holt_entity_store:timeout(Store), ?SLOW_MS),
    Statement = #statement{
        lane = Lane,
        store = Store,
        entities = lists:reverse(Batch#batch.entities),
        began = Began,
        timer = erlang:start_timer(Ms, self(), {slow, Pid})
    },
    Data#data{statements = maps:put(Pid, Statement, Data#data.statements)}.

%% @private
-spec perform(holt_entity_store:store(), holt_store:operation() | read, [list(), ...]) ->
    no_return().
perform(Store, Operation, Calls) ->
    exit({results, holt_entity_store:perform(Store, Operation, Calls)}).

%%--------------------------------------------------------------------
%% Results

-spec end_statement(pid(), #data{}) -> {#statement{}, #data{}}.
end_statement(Pid, #data{statements = All, slow = Slow} = Data) ->
    {Statement, Others} = maps:take(Pid, All),
    ok = erlang:cancel_timer(Statement#statement.timer, [{async, true}, {info, false}]),
    case Statement#statement.is_slow of
        true -> {Statement, Data#data{statements = Others, slow = Slow - 1}};
        false -> {Statement, Data#data{statements = Others}}
    end.

%% A database can answer polls while all its commits hang.
-spec note_answer(#statement{}, #data{}) -> #data{}.
note_answer(#statement{lane = {_, read, _}}, Data) -> Data;
note_answer(_Statement, Data) -> Data#data{answered = erlang:monotonic_time()}.

-spec unknown(Reason :: term(), #statement{}) -> [holt_entity_store:result()].
unknown(Reason, #statement{entities = Entities}) ->
    lists:duplicate(length(Entities), {unknown, Reason}).

-spec finish(#statement{}, [holt_entity_store:result()], #data{}) -> #data{}.
finish(#statement{lane = Lane, entities = Entities, began = Began}, Results, Data) ->
    Duration = erlang:monotonic_time() - Began,
    Ms = erlang:convert_time_unit(Duration, native, millisecond),
    IsServed = lists:any(fun is_served/1, Results),
    Lanes = holt_writer_lanes:finished(Lane, length(Entities), Ms, IsServed, Data#data.lanes),
    Apply = fun(Row, Applied) -> apply_result(Row, Duration, Applied) end,
    Rows = lists:zip(Entities, Results),
    {Paused, Next} = lists:foldl(Apply, {#{}, Data#data{lanes = Lanes}}, Rows),
    maps:foreach(fun resume_later/2, Paused),
    Next.

-spec is_served(holt_entity_store:result()) -> boolean().
is_served({in_doubt, _Token, Failure}) -> is_served(Failure);
is_served({Class, _Reason}) -> Class =:= ok;
is_served(_SuccessOrFenced) -> true.

%% Collects the entities that pause, by the length of the pause.
-spec apply_result({pid(), holt_entity_store:result()}, Duration :: integer(), Applied) ->
    Applied
when
    Applied :: {#{pos_integer() => [pid()]}, #data{}}.
apply_result({Entity, Result}, Duration, {Paused, #data{copies = Copies} = Data}) when
    is_map_key(Entity, Copies)
->
    Copy = map_get(Entity, Copies),
    case holt_writer_copy:finish(Result, Duration, Copy) of
        {ok, Next} ->
            {Paused, replace(Entity, Copy, Next, Data)};
        {pause, Ms, Next} ->
            {Paused#{Ms => [Entity | maps:get(Ms, Paused, [])]}, replace(Entity, Copy, Next, Data)}
    end;
apply_result(_OfExitedEntity, _Duration, Applied) ->
    Applied.

%% The jitter separates two statements that have failed because of each other.
-spec resume_later(Ms :: pos_integer(), [pid()]) -> reference().
resume_later(Ms, Entities) ->
    erlang:send_after(Ms div 2 + rand:uniform(Ms), self(), {resume, Entities}).

%% A store that has answered nothing in all this time would fail the waiting jobs one batch after
%% another, each with an unknown outcome.
-spec refuse_if_silent(#statement{}, #data{}) -> #data{}.
refuse_if_silent(#statement{lane = {_, read, _}}, Data) ->
    Data;
refuse_if_silent(#statement{began = Began}, #data{answered = Answered} = Data) when
    Answered > Began
->
    Data;
refuse_if_silent(#statement{store = Store}, #data{lanes = Lanes} = Data) ->
    {Listed, Cleared} = holt_writer_lanes:clear(holt_entity_store:id(Store), Lanes),
    Refuse = fun({Lane, Entity}, Next) ->
        case waiting(Lane, Entity, Next) of
            none -> Next;
            Copy -> replace(Entity, Copy, holt_writer_copy:refuse(timeout, Copy), Next)
        end
    end,
    lists:foldl(Refuse, Data#data{lanes = Cleared}, Listed).
