%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The process of an entity.  It loads on the first request, runs the user's callbacks, and
%% saves before it replies.
%%
%% It answers every request that it has begun to handle, if only with an error, and always exits
%% with `shutdown' or `{shutdown, _}'.  A caller that sees such an exit knows that its request was
%% never handled, and sends it again.
%%
%% The `From' that a handler gets leads back to this process, so a deferred reply also waits for
%% the save.
-module(holt_entity_server).

-behaviour(gen_server).

-export([start_link/2, current/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, handle_continue/2, terminate/2]).

-export_type([operation/0]).

-dialyzer({no_improper_lists, [perform/3, take_replies/2, handle_info/2]}).

-define(SELF, '$holt_entity').
-define(IS_CALL_OR_CAST(Request),
    (element(1, Request) =:= holt_entity andalso tuple_size(element(2, Request)) =:= 2)
).
-define(TIMER_MS_MAX, 86400000).
%% A copy that was fenced keeps its name for up to this time.  The two sides of a netsplit then
%% take turns, and each gets work done.
-define(FENCED_MS, 100).
%% How often an entity that has deferred calls drops those that nobody waits for.
-define(DEFERRED_MS, 1000).

-type operation() :: {call | cast, term()} | wake | stop | delete.
-type timer() :: idle | alarm | timeout | deferred.

-record(request, {
    from = none :: gen_server:from() | none,
    ticket = none :: holt_entity_row:ticket() | none,
    confirm = false :: boolean(),
    %% `plain': a gen_server call by pid, which takes the bare reply.
    ms = plain :: non_neg_integer() | plain,
    %% When the caller gives up, if its node has said so.
    deadline = none :: holt_deadline:deadline() | none,
    chain = [] :: holt_entity_chain:chain()
}).

-record(data, {
    config :: holt_entity_config:config(),
    id :: term(),
    alias :: reference(),
    state = none :: holt_entity_state:state() | none,
    used_ms :: integer(),
    place = none :: holt_entity_lru:place(),
    %% Calls that await a reply, with their deadlines.
    deferred = #{} :: #{integer() => {#request{}, holt_deadline:deadline()}},
    timers = #{} :: #{timer() => reference()}
}).

-type result() ::
    {noreply, #data{}}
    | {noreply, #data{}, hibernate | {continue, term()}}
    | {stop, term(), #data{}}.
-type reply() :: {#request{}, Reply :: term()}.

%% @doc Starts an entity for a caller.  In a move or failover the child has a record already; then
%% it is not started, and stays passive until its next request.
-spec start_link(module(), Id :: term()) -> gen_server:start_ret().
start_link(Name, Id) ->
    #{supervisor := Sup} = Config = holt_entity_config:find(Name),
    case holt_nif:child_get(Sup, Id) of
        {here, _, _, _, _, _, _} -> ignore;
        _ -> gen_server:start_link(?MODULE, {Config, Id}, [])
    end.

%% @doc Returns the type and id of the calling entity.
-spec current() -> {module(), Id :: term()} | undefined.
current() ->
    get(?SELF).

%% @private
-spec init({holt_entity_config:config(), term()}) -> {ok, #data{}}.
init({#{name := Name, idle_ms := Ms} = Config, Id}) ->
    _ = process_flag(trap_exit, true),
    _ = put(?SELF, {Name, Id}),
    Data = #data{config = Config, id = Id, alias = alias(), used_ms = holt_deadline:new(0)},
    %% The caller that has started it gets time for its first request.
    {ok, start_timer(idle, max(Ms, 1000), Data)}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> result().
handle_call({holt_entity, Operation, Ticket, IsConfirmed, Ms, Deadline, Chain}, From, Data) ->
    Request = #request{
        from = From,
        ticket = Ticket,
        confirm = IsConfirmed,
        ms = Ms,
        deadline = Deadline,
        chain = Chain
    },
    serve(Operation, Request, Data);
handle_call({holt_entity, Operation, Ticket, IsConfirmed, Ms}, From, Data) ->
    handle_call({holt_entity, Operation, Ticket, IsConfirmed, Ms, none, []}, From, Data);
handle_call(Request, From, Data) ->
    serve({call, Request}, #request{from = From}, Data).

%% @private
-spec handle_cast(term(), #data{}) -> result().
handle_cast({holt_entity, received, Ticket}, #data{state = State} = Data) when State =/= none ->
    {noreply, Data#data{state = holt_entity_state:forget(Ticket, State)}};
handle_cast(Message, Data) ->
    serve({cast, Message}, #request{}, Data).

%% @private
-spec handle_continue(term(), #data{}) -> result().
handle_continue(Term, Data) ->
    run(handle_continue, [Term], #request{}, Data).

%% @private
-spec handle_info(term(), #data{}) -> result().
handle_info({[[alias | Alias] | Tag], Reply}, #data{alias = Alias, deferred = Deferred} = Data) ->
    case maps:take(Tag, Deferred) of
        {{Request, _}, Rest} -> answer_late(Request, Reply, Rest, Data);
        error -> {noreply, Data}
    end;
handle_info({timeout, Timer, {?MODULE, Kind}}, #data{timers = Timers} = Data) ->
    case maps:take(Kind, Timers) of
        {Timer, Rest} -> expired(Kind, Data#data{timers = Rest});
        _ -> {noreply, Data}
    end;
handle_info({holt_entity_lru, Place}, #data{place = Place} = Data) ->
    {stop, {shutdown, max_active}, Data};
handle_info({holt_entity_lru, _UsedSince}, Data) ->
    {noreply, Data};
handle_info({'EXIT', _, normal}, Data) ->
    {noreply, Data};
handle_info({'EXIT', _, Reason}, Data) ->
    stop(Reason, Data);
handle_info(Message, #data{config = #{name := Module}} = Data) ->
    case erlang:function_exported(Module, handle_info, 2) of
        true -> perform({info, Message}, #request{}, cancel_timer(timeout, Data));
        false -> {noreply, Data}
    end.

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(Reason, #data{config = #{name := Module, store := Store} = Config, id = Id} = Data) ->
    #data{state = State, deferred = Deferred, place = Place} = Data,
    _ = [refuse(R, {outcome_unknown, stopped}) || {R, _} <- maps:values(Deferred)],
    none = holt_entity_lru:remove(Place, Config),
    _ = [
        holt_entity_log:failed(Module, Id, Why)
     || State =/= none andalso erlang:function_exported(Module, terminate, 2),
        Arguments <- [[Reason, holt_entity_state:value(State)]],
        {error, Why} <- [holt_entity_state:apply_callback(Module, terminate, Arguments)]
    ],
    ok = holt_entity_store:release(Store),
    Metadata = #{id => Id, reason => Reason},
    _ = State =/= none andalso
        holt_bell:tell(Module, [holt, entity, passivate], #{count => 1}, Metadata),
    ok.

%%--------------------------------------------------------------------
%% Requests

%% A request that is too late may have been overtaken by changes on another copy of the entity.
-spec serve(operation(), #request{}, #data{}) -> result().
serve(Operation, #request{chain = Chain} = Request, Data) ->
    Now = holt_deadline:new(0),
    case {lateness(Request, Now), Chain} of
        {in_time, []} ->
            handle(Operation, Request, Data#data{used_ms = Now});
        {in_time, _} ->
            ok = holt_entity_chain:enter(Chain, sent_ms(Request, Now)),
            Result = handle(Operation, Request, Data#data{used_ms = Now}),
            ok = holt_entity_chain:leave(),
            Result;
        {Late, _} ->
            ok = refuse(Request, Late),
            {noreply, Data}
    end.

%% A caller that gets either answer is still waiting after all, and sends its request again.
-spec lateness(#request{}, NowMs :: integer()) -> in_time | expired | delayed.
lateness(#request{deadline = none}, _Now) ->
    in_time;
lateness(#request{deadline = Deadline}, Now) when Deadline < Now ->
    expired;
lateness(#request{from = {_, [alias | Alias]}} = Request, Now) ->
    case holt_peer_clock:has_crossed_silence(node(Alias), sent_ms(Request, Now)) of
        true -> delayed;
        false -> in_time
    end.

-spec sent_ms(#request{}, NowMs :: integer()) -> integer().
sent_ms(#request{deadline = none}, Now) -> Now;
sent_ms(#request{deadline = Deadline, ms = Ms}, _Now) -> Deadline - Ms.

-spec handle(operation(), #request{}, #data{}) -> result().
handle(stop, Request, Data) ->
    ok = reply({Request, self()}),
    {stop, {shutdown, stop}, Data};
handle(delete, Request, #data{config = Config, id = Id} = Data) ->
    case holt_entity_state:delete(Config, Id) of
        ok ->
            ok = reply({Request, self()}),
            {stop, {shutdown, deleted}, Data};
        {error, Why} ->
            fail(Why, Request, Data)
    end;
handle({cast, _} = Operation, Request, Data) ->
    Untimed = cancel_timer(timeout, Data),
    holt_store_queue:for_cast(fun() -> perform(Operation, Request, Untimed) end);
handle(Operation, Request, Data) ->
    perform(Operation, Request, cancel_timer(timeout, Data)).

-spec perform(operation() | {info, term()}, #request{}, #data{}) -> result().
perform(Operation, Request, #data{state = none} = Data) ->
    case load(Data) of
        {ok, #data{used_ms = Now} = Loaded} when Request#request.deadline < Now ->
            ok = refuse(Request, expired),
            {noreply, Loaded};
        {ok, Loaded} ->
            perform(Operation, Request, Loaded);
        {error, Why} ->
            ok = refuse(Request, Why),
            ok = refuse_queued(Why),
            fail(Why, #request{}, Data)
    end;
perform(Operation, #request{ticket = Ticket} = Request, #data{state = State} = Data) ->
    case {holt_entity_state:receipt(Ticket, State), Operation} of
        {new, {call, Message}} ->
            #data{alias = Alias, deferred = Deferred} = Data,
            case [Tag || Ticket =/= none, Tag <- tags(Ticket, Deferred)] of
                [] ->
                    Tag = erlang:unique_integer(),
                    From = {element(1, Request#request.from), [[alias | Alias] | Tag]},
                    run(handle_call, [Message, From], Request, Data);
                [Tag] ->
                    {noreply, defer(Tag, Request, Data)}
            end;
        {new, {cast, Message}} ->
            run(handle_cast, [Message], Request, Data);
        {new, {info, Message}} ->
            run(handle_info, [Message], Request, Data);
        {new, wake} ->
            ring(Request, Data);
        {Receipt, _} ->
            repeated(Receipt, Request, Data)
    end.

%% The first write may have reached only this node's replica of a map, so it is repeated.
-spec repeated(holt_entity_row:receipt() | expired, #request{}, #data{}) -> result().
repeated({reply, Reply}, Request, #data{deferred = Deferred} = Data) ->
    answer_late(Request, Reply, Deferred, Data);
repeated(Receipt, #request{ticket = Ticket} = Request, #data{deferred = Deferred} = Data) ->
    case tags(Ticket, Deferred) of
        [Tag] ->
            {noreply, defer(Tag, Request, Data)};
        [] ->
            Why = map_get(Receipt, #{deferred => reply_lost, expired => clock_skew}),
            ok = refuse(Request, {outcome_unknown, Why}),
            {noreply, Data}
    end.

-spec tags(holt_entity_row:ticket(), map()) -> [integer()].
tags(Ticket, Deferred) ->
    [Tag || {Tag, {#request{ticket = Its}, _}} <- maps:to_list(Deferred), Its =:= Ticket].

-spec answer_late(#request{}, Reply :: term(), Deferred :: map(), #data{}) -> result().
answer_late(#request{ticket = Ticket} = Request, Reply, Deferred, #data{state = State} = Data) ->
    IsStored = holt_entity_state:receipt(Ticket, State) =/= new,
    Value = holt_entity_state:value(State),
    case commit(Value, [{Request, Reply}], IsStored, Data#data{deferred = Deferred}) of
        {ok, Next} ->
            {noreply, Next};
        {error, Why} ->
            ok = refuse(Request, {outcome_unknown, Why}),
            fail(Why, #request{}, Data)
    end.

-spec ring(#request{}, #data{}) -> result().
ring(Request, #data{state = State} = Data) ->
    case alarm_in(State) of
        0 ->
            Cleared = Data#data{state = holt_entity_state:set_alarm(none, State)},
            run(handle_alarm, [], Request, Cleared);
        Ms ->
            ok = reply({Request, ok}),
            {noreply, touch(start_timer(alarm, Ms, Data))}
    end.

-spec load(#data{}) -> {ok, #data{}} | {error, holt_entity:failure()}.
load(#data{config = #{idle_ms := Ms} = Config, id = Id} = Data) ->
    case holt_entity_state:load(Config, Id) of
        {ok, State, Actions} ->
            Loaded = start_timer(alarm, alarm_in(State), Data#data{state = State}),
            Timed = start_timer(idle, Ms, Loaded#data{used_ms = holt_deadline:new(0)}),
            Initial = {noreply, holt_entity_state:value(State), Actions},
            continue(returned(init, Initial, #request{}, none, Timed));
        {error, Why} ->
            {error, Why}
    end.

%% A continuation of init/1 runs before the request that has activated the entity.
-spec continue({ok, term(), #data{}} | {error, holt_entity:failure()}) ->
    {ok, #data{}} | {error, holt_entity:failure()}.
continue({ok, {continue, On}, Data}) -> continue(invoke(handle_continue, [On], #request{}, Data));
continue({ok, {stop, Reason}, _Data}) -> {error, {init_stopped, Reason}};
continue({ok, _Next, Data}) -> {ok, cancel_timer(timeout, Data)};
continue({error, Why}) -> {error, Why}.

%%--------------------------------------------------------------------
%% Callbacks

-spec run(atom(), [term()], #request{}, #data{}) -> result().
run(Callback, Arguments, Request, Data) ->
    case invoke(Callback, Arguments, Request, Data) of
        {ok, wait, Next} -> {noreply, Next};
        {ok, {stop, Reason}, Next} -> stop(Reason, Next);
        {ok, Then, Next} -> {noreply, Next, Then};
        {error, Why} -> fail(Why, Request, Data)
    end.

-spec invoke(atom(), [term()], #request{}, #data{}) ->
    {ok, Then :: term(), #data{}} | {error, holt_entity:failure()}.
invoke(Callback, Arguments, Request, #data{config = #{name := Module}, state = State} = Data) ->
    All = Arguments ++ [holt_entity_state:value(State)],
    Applied = holt_entity_state:apply_callback(Module, Callback, All),
    %% An exit signal between the save and the reply would have the request sent again.
    _ = process_flag(trap_exit, true),
    case {Applied, Callback, Arguments} of
        {{ok, Result}, handle_call, [_, {_, Tag}]} ->
            returned(Callback, Result, Request, tl(Tag), Data);
        {{ok, Result}, _, _} ->
            returned(Callback, Result, Request, none, Data);
        {{error, Why}, _, _} ->
            {error, Why}
    end.

%% `Tag' identifies a call, in case its reply is deferred.
-spec returned(atom(), term(), #request{}, Tag :: integer() | none, #data{}) ->
    {ok, Then :: term(), #data{}} | {error, holt_entity:failure()}.
returned(Callback, Result, Request, Tag, #data{config = #{name := Module}} = Data) ->
    case holt_entity_result:parse(Module, Callback, Result) of
        {ok, Reply, Value, Actions} ->
            {Replies, Waiting} =
                case Reply of
                    {reply, Term} -> {[{Request, Term}], Data};
                    noreply when Tag =:= none -> {[{Request, ok}], Data};
                    noreply -> {[], defer(Tag, Request, Data)}
                end,
            {Then, Acted} = lists:foldl(fun act/2, {wait, Waiting}, Actions),
            {All, Taken} = take_replies(Replies, Acted),
            case commit(Value, All, false, Taken) of
                {ok, Next} -> {ok, Then, Next};
                {error, Why} -> {error, Why}
            end;
        {error, Why} ->
            {error, Why}
    end.

-spec act(holt_entity_result:action(), {term(), #data{}}) -> {term(), #data{}}.
act({alarm, At}, {Then, #data{state = State} = Data}) ->
    Next = holt_entity_state:set_alarm(At, State),
    {Then, start_timer(alarm, alarm_in(Next), Data#data{state = Next})};
act({timeout, Ms}, {Then, Data}) ->
    {Then, start_timer(timeout, Ms, Data)};
act(Then, {_, Data}) ->
    {Then, Data}.

-spec defer(integer(), #request{}, #data{}) -> #data{}.
defer(Tag, Request, #data{deferred = Deferred} = Data) ->
    Deadline =
        case Request of
            #request{ms = plain} -> holt_deadline:new(?TIMER_MS_MAX);
            #request{ms = Ms} -> holt_deadline:new(Ms)
        end,
    watch_deferred(Data#data{deferred = Deferred#{Tag => {Request, Deadline}}}).

-spec watch_deferred(#data{}) -> #data{}.
watch_deferred(#data{deferred = Deferred, timers = Timers} = Data) when
    map_size(Deferred) > 0, not is_map_key(deferred, Timers)
->
    start_timer(deferred, ?DEFERRED_MS, Data);
watch_deferred(Data) ->
    Data.

%% The replies that a handler has sent go into the same write as its change.
-spec take_replies([reply()], #data{}) -> {[reply()], #data{}}.
take_replies(Replies, #data{deferred = Deferred} = Data) when map_size(Deferred) =:= 0 ->
    {Replies, Data};
take_replies(Replies, #data{alias = Alias, deferred = Deferred} = Data) ->
    receive
        {[[alias | Alias] | Tag], Reply} when is_map_key(Tag, Deferred) ->
            {{Request, _}, Rest} = maps:take(Tag, Deferred),
            take_replies([{Request, Reply} | Replies], Data#data{deferred = Rest})
    after 0 -> {Replies, Data}
    end.

%% Saves, and then sends the replies.  A change may belong to any call that is still deferred, so
%% none of those is handled again.
-spec commit(Value :: term(), [reply()], IsForced :: boolean(), #data{}) ->
    {ok, #data{}} | {error, holt_entity:failure()}.
commit(Value, Replies, IsForced, #data{state = State} = Data) ->
    case save(Value, Replies, IsForced, State, Data#data.deferred) of
        {ok, Next} ->
            lists:foreach(fun reply/1, Replies),
            {ok, touch(Data#data{state = Next})};
        {error, Why} ->
            {error, Why}
    end.

-spec save(term(), [reply()], boolean(), holt_entity_state:state(), Deferred :: map()) ->
    {ok, holt_entity_state:state()} | {error, holt_entity:failure()}.
save(Value, Replies, IsForced, State, Deferred) ->
    Saved =
        case IsForced orelse holt_entity_state:is_changed(Value, State) of
            true -> holt_entity_state:save(Value, receipts(Replies, Deferred), IsForced, State);
            false -> {unchanged, State}
        end,
    case Saved of
        {unchanged, Same} -> confirm(Replies, Same);
        {saved, Next} -> {ok, Next};
        {error, Why} -> {error, Why}
    end.

-spec receipts([reply()], Deferred :: map()) ->
    #{holt_entity_row:ticket() => holt_entity_row:receipt()}.
receipts(Replies, Deferred) ->
    maps:from_list(
        [{T, {reply, Reply}} || {#request{ticket = {_, _} = T}, Reply} <- Replies] ++
            [{T, deferred} || {#request{ticket = {_, _} = T}, _} <- maps:values(Deferred)]
    ).

-spec confirm([reply()], holt_entity_state:state()) ->
    {ok, holt_entity_state:state()} | {error, holt_entity:failure()}.
confirm([], State) ->
    {ok, State};
confirm([{#request{confirm = false}, _} | Replies], State) ->
    confirm(Replies, State);
confirm(_Replies, State) ->
    case holt_entity_state:confirm(State) of
        ok -> {ok, State};
        {error, Why} -> {error, Why}
    end.

-spec reply(reply()) -> ok.
reply({#request{from = none}, _Reply}) -> ok;
reply({#request{from = From, ms = plain}, Reply}) -> gen_server:reply(From, Reply);
reply({#request{from = From}, Reply}) -> gen_server:reply(From, {ok, Reply, self()}).

-spec refuse(#request{}, holt_entity:failure() | expired | delayed) -> ok.
refuse(#request{ms = plain}, _Why) -> ok;
refuse(#request{from = From}, Why) -> gen_server:reply(From, {error, Why}).

%% These callers would otherwise meet the same failure one after another.
-spec refuse_queued(holt_entity:failure()) -> ok.
refuse_queued({outcome_unknown, _}) ->
    ok;
refuse_queued(Why) ->
    receive
        {'$gen_call', From, Request} when ?IS_CALL_OR_CAST(Request) ->
            ok = gen_server:reply(From, {error, Why}),
            refuse_queued(Why)
    after 0 -> ok
    end.

%%--------------------------------------------------------------------
%% Timers and stopping

-spec expired(timer(), #data{}) -> result().
expired(alarm, Data) ->
    ring(#request{}, Data);
expired(timeout, Data) ->
    handle_info(timeout, Data);
expired(deferred, Data) ->
    {noreply, watch_deferred(drop_abandoned(Data))};
expired(idle, #data{config = #{idle_ms := Ms}, used_ms = Used} = Before) ->
    Data = drop_abandoned(Before),
    IsBusy = Data#data.deferred =/= #{} orelse has_requests(),
    case holt_deadline:left(Used + Ms) of
        0 when not IsBusy -> {stop, {shutdown, idle}, Data};
        0 -> {noreply, start_timer(idle, Ms, Data)};
        Left -> {noreply, start_timer(idle, Left, Data)}
    end.

%% An entity that no longer owes a reply can be evicted again.
-spec drop_abandoned(#data{}) -> #data{}.
drop_abandoned(#data{deferred = Deferred} = Data) ->
    case maps:filter(fun(_, Call) -> is_awaited(Call) end, Deferred) of
        Awaited when map_size(Awaited) =:= map_size(Deferred) -> Data;
        Awaited -> touch(Data#data{deferred = Awaited})
    end.

-spec is_awaited({#request{}, holt_deadline:deadline()}) -> boolean().
is_awaited({#request{from = {Pid, _}}, Deadline}) ->
    holt_deadline:left(Deadline) > 0 andalso (node(Pid) =/= node() orelse is_process_alive(Pid)).

-spec has_requests() -> boolean().
has_requests() ->
    {messages, Messages} = process_info(self(), messages),
    lists:keymember('$gen_call', 1, Messages) orelse lists:keymember('$gen_cast', 1, Messages).

%% An entity that owes a reply is not evicted.
-spec touch(#data{}) -> #data{}.
touch(#data{config = #{max_active := infinity}} = Data) ->
    Data;
touch(#data{config = Config, place = Place, deferred = Deferred} = Data) when Deferred =:= #{} ->
    Data#data{place = holt_entity_lru:touch(Place, Config)};
touch(#data{config = Config, place = Place} = Data) ->
    Data#data{place = holt_entity_lru:remove(Place, Config)}.

-spec alarm_in(holt_entity_state:state()) -> timeout().
alarm_in(State) ->
    case holt_entity_state:alarm(State) of
        none -> infinity;
        At -> min(max(0, At - os:system_time(millisecond)), ?TIMER_MS_MAX)
    end.

-spec start_timer(timer(), timeout(), #data{}) -> #data{}.
start_timer(Kind, infinity, Data) ->
    cancel_timer(Kind, Data);
start_timer(Kind, Ms, Data) ->
    #data{timers = Timers} = Next = cancel_timer(Kind, Data),
    Next#data{timers = Timers#{Kind => erlang:start_timer(Ms, self(), {?MODULE, Kind})}}.

-spec cancel_timer(timer(), #data{}) -> #data{}.
cancel_timer(Kind, #data{timers = Timers} = Data) when is_map_key(Kind, Timers) ->
    ok = erlang:cancel_timer(map_get(Kind, Timers), [{async, true}, {info, false}]),
    Data#data{timers = maps:remove(Kind, Timers)};
cancel_timer(_Kind, Data) ->
    Data.

-spec stop(Reason :: term(), #data{}) -> result().
stop(normal, Data) ->
    {stop, {shutdown, normal}, Data};
stop({name_conflict, _, _, _} = Reason, Data) ->
    {stop, {shutdown, Reason}, Data};
stop(Reason, Data) ->
    case holt_error:is_orderly(Reason) of
        true -> {stop, Reason, Data};
        false -> fail({crashed, Reason}, #request{}, Data)
    end.

-spec fail(holt_entity:failure(), #request{}, #data{}) -> result().
fail(Why, Request, #data{config = #{name := Name}, id = Id} = Data) ->
    ok = holt_entity_log:failed(Name, Id, Why),
    ok = refuse(Request, Why),
    _ = Why =:= fenced andalso timer:sleep(rand:uniform(?FENCED_MS)),
    {stop, {shutdown, Why}, Data}.
