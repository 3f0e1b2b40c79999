%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs one callback of an entity, and takes the actions that it returns.
%%
%% The `From' that a handler gets leads back to the entity, so a deferred reply also waits for the
%% save.
-module(holt_entity_step).

-export([run/4, begin_with/2, answer_late/3, delete/2, defer/3, watch_deferred/1]).

-export_type([result/0, then/0]).

-include("holt_entity_data.hrl").
-include("holt_entity_change.hrl").

-dialyzer({no_improper_lists, [run/4, take_replies/2]}).

%% How often an entity that has deferred calls drops those that nobody waits for.
-define(DEFERRED_MS, 1000).
-define(PLAIN_CALL_MS, 86400000).
-define(DELETED, {stop, {shutdown, deleted}}).

-type then() ::
    wait | hibernate | {continue | stop, term()} | {send, holt_entity_effects:casts(), then()}.
%% After an error nothing has been handed over or answered.
-type result() :: {ok, then(), #data{}} | {error, holt_entity:failure()}.

%% @doc Runs a callback with these arguments, the `From' of a call, and the state.
-spec run(Callback :: atom(), Arguments :: [term()], #request{}, #data{}) -> result().
run(handle_call, [Message], #request{from = {Caller, _}} = Request, #data{alias = Alias} = Data) ->
    Tag = erlang:unique_integer(),
    invoke(handle_call, [Message, {Caller, [[alias | Alias] | Tag]}], Request, Tag, Data);
run(Callback, Arguments, Request, Data) ->
    invoke(Callback, Arguments, Request, none, Data).

%% @doc Takes the actions that `init/1' has returned, and its casts.
-spec begin_with(Actions :: term(), #data{}) -> result().
begin_with(Actions, #data{state = State} = Data) ->
    Result = {noreply, holt_entity_state:value(State), Actions},
    returned(init, Result, holt_entity_effects:take(), #request{}, none, Data).

%% @doc Answers a call whose handler has run earlier.  If the row has its ticket, the reply is
%% stored too.
-spec answer_late(#request{}, Reply :: term(), #data{}) -> result().
answer_late(#request{ticket = Ticket} = Request, Reply, #data{state = State} = Data) ->
    IsStored = holt_entity_state:receipt(Ticket, State) =/= new,
    Change = #change{value = holt_entity_state:value(State), replies = [{Request, Reply, earlier}]},
    commit(Change, wait, Request#request{is_admitted = true, is_saved = IsStored}, Data).

%% @doc Deletes the entity for another process, or because it has expired.
-spec delete(#request{}, #data{}) -> result().
delete(Request, Data) ->
    Change = #change{replies = [{Request, self(), current}], is_deleted = true},
    commit(Change, wait, Request#request{is_admitted = true}, Data).

%% `Tag' identifies a call, in case its reply is deferred.
-spec invoke(atom(), [term()], #request{}, Tag :: integer() | none, #data{}) -> result().
invoke(Callback, Arguments, Request, Tag, #data{config = #{name := Module}} = Data) ->
    All = Arguments ++ [holt_entity_state:value(Data#data.state)],
    ok = holt_entity_effects:collect(Request#request.source),
    Applied = holt_entity_callback:call(Module, Callback, All),
    Effects = holt_entity_effects:take(),
    %% An exit signal between the save and the reply would have the request sent again.
    _ = process_flag(trap_exit, true),
    case Applied of
        {ok, Result} -> returned(Callback, Result, Effects, Request, Tag, Data);
        {error, Why} -> {error, Why}
    end.

-spec returned(atom(), term(), Effects, #request{}, Tag :: integer() | none, #data{}) ->
    result()
when
    Effects :: {holt_entity_effects:casts(), IsDeleted :: boolean()}.
returned(Callback, Result, {Casts, IsDeleted}, Request, Tag, Data) ->
    #data{config = #{name := Module}} = Data,
    case holt_entity_result:parse(Module, Callback, Result) of
        {ok, Reply, Value, Actions} ->
            {Replies, Waiting} =
                case Reply of
                    {reply, Term} -> {[{Request, Term, current}], Data};
                    noreply when Tag =:= none -> {[{Request, done, current}], Data};
                    noreply -> {[], defer(Tag, Request, Data)}
                end,
            {Then, Acted} = lists:foldl(fun act/2, {wait, Waiting}, Actions),
            {All, Taken} = take_replies(Replies, Acted),
            Change = #change{value = Value, replies = All, casts = Casts, is_deleted = IsDeleted},
            commit(Change, Then, protect_deferred(Request, Data), Taken);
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

-spec commit(#change{}, then(), #request{}, #data{}) -> result().
commit(#change{is_deleted = true} = Change, Then, Request, Data) when Then =/= ?DELETED ->
    commit(Change, ?DELETED, Request, Data);
commit(Change, Then, Request, Data) ->
    case holt_entity_commit:commit(Change, Request, Data) of
        {ok, Casts, Next} when map_size(Casts) =:= 0 -> {ok, Then, Next};
        {ok, Casts, Next} -> {ok, {send, Casts, Then}, Next};
        {error, Why} -> {error, Why}
    end.
