%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs one callback of an entity, and hands its change and its replies to the writer.
%%
%% The `From' that a handler gets leads back to the entity, so a deferred reply also waits for the
%% save.
-module(holt_entity_step).

-export([run/4, begin_with/2, answer_late/3, defer/3, watch_deferred/1, touch/1]).

-export_type([result/0, then/0]).

-include("holt_entity_data.hrl").

-dialyzer({no_improper_lists, [run/4, take_replies/2]}).

%% How often an entity that has deferred calls drops those that nobody waits for.
-define(DEFERRED_MS, 1000).
-define(PLAIN_CALL_MS, 86400000).

-type then() :: wait | hibernate | {continue | stop, term()}.
%% After an error nothing has been handed over or answered.
-type result() :: {ok, then(), #data{}} | {error, holt_entity:failure()}.
%% A reply to the request that is being handled, or to a call whose handler ran earlier.
-type reply() :: {#request{}, Reply :: term(), current | earlier}.

%% @doc Runs a callback with these arguments, the `From' of a call, and the state.
-spec run(Callback :: atom(), Arguments :: [term()], #request{}, #data{}) -> result().
run(handle_call, [Message], #request{from = {Caller, _}} = Request, #data{alias = Alias} = Data) ->
    Tag = erlang:unique_integer(),
    invoke(handle_call, [Message, {Caller, [[alias | Alias] | Tag]}], Request, Tag, Data);
run(Callback, Arguments, Request, Data) ->
    invoke(Callback, Arguments, Request, none, Data).

%% @doc Takes the actions that `init/1' has returned.
-spec begin_with(Actions :: term(), #data{}) -> result().
begin_with(Actions, #data{state = State} = Data) ->
    returned(init, {noreply, holt_entity_state:value(State), Actions}, #request{}, none, Data).

%% @doc Answers a call whose handler has run earlier.  If the row has its ticket, the reply is
%% stored too.  The first write may have reached only this node's replica of a map.
-spec answer_late(#request{}, Reply :: term(), #data{}) -> result().
answer_late(#request{ticket = Ticket} = Request, Reply, #data{state = State} = Data) ->
    IsStored = holt_entity_state:receipt(Ticket, State) =/= new,
    Admitted = Request#request{is_admitted = true},
    commit(holt_entity_state:value(State), [{Request, Reply, earlier}], IsStored, Admitted, Data).

%% `Tag' identifies a call, in case its reply is deferred.
-spec invoke(atom(), [term()], #request{}, Tag :: integer() | none, #data{}) -> result().
invoke(Callback, Arguments, Request, Tag, #data{config = #{name := Module}} = Data) ->
    All = Arguments ++ [holt_entity_state:value(Data#data.state)],
    Applied = holt_entity_state:apply_callback(Module, Callback, All),
    %% An exit signal between the save and the reply would have the request sent again.
    _ = process_flag(trap_exit, true),
    case Applied of
        {ok, Result} -> returned(Callback, Result, Request, Tag, Data);
        {error, Why} -> {error, Why}
    end.

-spec returned(atom(), term(), #request{}, Tag :: integer() | none, #data{}) -> result().
returned(Callback, Result, Request, Tag, #data{config = #{name := Module}} = Data) ->
    case holt_entity_result:parse(Module, Callback, Result) of
        {ok, Reply, Value, Actions} ->
            {Replies, Waiting} =
                case Reply of
                    {reply, Term} -> {[{Request, Term, current}], Data};
                    noreply when Tag =:= none -> {[{Request, ok, current}], Data};
                    noreply -> {[], defer(Tag, Request, Data)}
                end,
            {Then, Acted} = lists:foldl(fun act/2, {wait, Waiting}, Actions),
            {All, Taken} = take_replies(Replies, Acted),
            case commit(Value, All, false, protect_deferred(Request, Data), Taken) of
                {ok, wait, Next} -> {ok, Then, Next};
                {error, Why} -> {error, Why}
            end;
        {error, Why} ->
            {error, Why}
    end.

%% A refusal discards the handler's result, and would lose the replies to earlier calls with it.
-spec protect_deferred(#request{}, #data{}) -> #request{}.
protect_deferred(Request, #data{deferred = Deferred}) when map_size(Deferred) =:= 0 -> Request;
protect_deferred(Request, _Data) -> Request#request{is_admitted = true}.

-spec act(holt_entity_result:action(), {then(), #data{}}) -> {then(), #data{}}.
act({alarm, At}, {Then, #data{state = State} = Data}) ->
    {Then, holt_entity_timers:arm_alarm(Data#data{state = holt_entity_state:set_alarm(At, State)})};
act({timeout, Ms}, {Then, Data}) ->
    {Then, holt_entity_timers:start(timeout, Ms, Data)};
act(Then, {_, Data}) ->
    {Then, Data}.

-spec defer(Tag :: integer(), #request{}, #data{}) -> #data{}.
defer(Tag, Request, #data{deferred = Deferred} = Data) ->
    Deadline =
        case Request of
            #request{ms = plain} -> holt_deadline:new(?PLAIN_CALL_MS);
            #request{ms = Ms} -> holt_deadline:new(Ms)
        end,
    watch_deferred(Data#data{deferred = Deferred#{Tag => {Request, Deadline}}}).

-spec watch_deferred(#data{}) -> #data{}.
watch_deferred(#data{deferred = Deferred, timers = Timers} = Data) when
    map_size(Deferred) > 0, not is_map_key(deferred, Timers)
->
    holt_entity_timers:start(deferred, ?DEFERRED_MS, Data);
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
            take_replies([{Request, Reply, earlier} | Replies], Data#data{deferred = Rest})
    after 0 -> {Replies, Data}
    end.

-spec commit(Value :: term(), [reply()], IsForced :: boolean(), #request{}, #data{}) -> result().
commit(Value, Replies, IsForced, Request, #data{state = State, deferred = Deferred} = Data) ->
    Updated =
        case IsForced orelse holt_entity_state:is_changed(Value, State) of
            true -> holt_entity_state:update(Value, receipts(Replies, Deferred), IsForced, State);
            false -> {unchanged, State}
        end,
    case Updated of
        {changed, Row, Next} -> save(Row, Next, Replies, Request, Data);
        {unchanged, Next} -> answer(Replies, Request, Data#data{state = Next});
        {error, Why} -> {error, Why}
    end.

%% A change may belong to any call that is still deferred, so none of those is handled again.
-spec receipts([reply()], Deferred :: map()) -> holt_entity_receipts:receipts().
receipts(Replies, Deferred) ->
    maps:from_list(
        [{T, {reply, Reply}} || {#request{ticket = {_, _} = T}, Reply, _} <- Replies] ++
            [{T, deferred} || {#request{ticket = {_, _} = T}, _} <- maps:values(Deferred)]
    ).

-spec save(Row :: binary(), holt_entity_state:state(), [reply()], #request{}, #data{}) -> result().
save(Row, Next, Replies, Request, #data{state = State, saves = Saves} = Data) ->
    case holt_entity_saves:is_overloaded(holt_writer_lanes:save(Row), Request, Saves) of
        true ->
            {error, overloaded};
        false ->
            Before = holt_entity_state:value(State),
            Due = holt_entity_state:alarm(Next),
            Waiters = waiters(Replies, change),
            Sent = holt_entity_saves:save(Row, Due, Before, Waiters, Request, Saves),
            {ok, wait, touch(Data#data{state = Next, saves = Sent})}
    end.

-spec answer([reply()], #request{}, #data{}) -> result().
answer(Replies, Request, #data{saves = Saves} = Data) ->
    IsConfirmed = lists:any(fun({#request{confirm = Confirm}, _, _}) -> Confirm end, Replies),
    case IsConfirmed andalso holt_entity_saves:is_overloaded(renew, Request, Saves) of
        true ->
            {error, overloaded};
        false ->
            Asked = Request#request{confirm = IsConfirmed},
            Sent = holt_entity_saves:answer(waiters(Replies, read), Asked, Saves),
            {ok, wait, touch(Data#data{saves = Sent})}
    end.

-spec waiters([reply()], Current :: change | read) -> [holt_writer_copy:waiter()].
waiters([], _Current) ->
    [];
waiters([{Request, Reply, current} | Replies], Current) ->
    holt_entity_request:waiter(Request, Reply, Current) ++ waiters(Replies, Current);
waiters([{Request, Reply, earlier} | Replies], Current) ->
    holt_entity_request:waiter(Request, Reply, earlier) ++ waiters(Replies, Current).

%% @doc Notes a use for `max_active'.  An entity that has deferred a reply is not evicted.
-spec touch(#data{}) -> #data{}.
touch(#data{config = #{max_active := infinity}} = Data) ->
    Data;
touch(#data{config = Config, place = Place, deferred = Deferred} = Data) when Deferred =:= #{} ->
    Data#data{place = holt_entity_lru:touch(Place, Config)};
touch(#data{config = Config, place = Place} = Data) ->
    Data#data{place = holt_entity_lru:remove(Place, Config)}.
