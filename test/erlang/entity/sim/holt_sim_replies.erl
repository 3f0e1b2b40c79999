%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about replies: what they say, when they leave, and that none is forgotten.
%%
%% The reply to a call is `{Id, Key, Value}': the id of the call, the key of the result that has
%% made the reply, and the value that its handler has returned.
-module(holt_sim_replies).

-export([event/2, effect/2, accepted/3, refused/1, rests/1, deferred/1, replies/1, saved/2]).
-export([sent/2, returned/2, is_handled/1, has_open_casts/1, may_give_up/3, finish/0]).

-import(holt_sim, [fetch/2, update/3]).
-import(holt_sim_entity, [entity_of/1]).

-include("holt_sim.hrl").

%% A row without a state keeps a reply for so long, since that may show a deleted state.
-define(BLANK_REPLY_MS, 60000).

%%--------------------------------------------------------------------
%% In the entity

%% A repeat of a deferred call takes the place of the earlier attempt.
event({request, #request{from = {_, Ref}, operation = Operation} = Request}, Copy) ->
    put({request, Ref}, {Copy, Request}),
    put({taken_at, Ref}, holt_sim:id()),
    update({open, Copy}, #{}, fun(Open) -> Open#{subject(Operation, Ref) => Ref} end);
event({reply, Tag, _Reply}, Copy) ->
    put({deferred, Copy}, maps:filter(fun(_Id, Its) -> Its =/= Tag end, deferred(Copy)));
%% A call by pid cannot be refused when its load has taken too long.
event({stored, Number, Result}, Copy) ->
    Result =:= cancelled andalso put({open, Copy}, #{}),
    update({done, Copy}, 0, fun(Done) -> max(Done, Number) end);
event({stop, _}, Copy) ->
    put({stop_ms, Copy}, 0);
event({Part, Ms}, Copy) when Part =:= part; Part =:= move ->
    update({stop_ms, Copy}, none, fun(Earlier) -> min(Earlier, holt_sim:now() + Ms) end);
event(_Other, _Copy) ->
    ok.

subject({call, {Id, _Padding}}, _Ref) -> Id;
subject(_Operation, Ref) -> Ref.

%% Returns the tags of the calls that a copy has deferred, by their ids.
deferred(Copy) ->
    fetch({deferred, Copy}, #{}).

%% A reply is handed over with its result, so it waits for no later handler.
accepted(#result{id = Id, key = Key, answers = Answers} = Result, Copy, Effects) ->
    State = holt_sim_states:of_copy(Copy),
    put({result, Key}, {Result#result.value, State}),
    update({results, Id}, [], fun(Keys) -> [State#state.key | Keys] end),
    Made = [Of || {_, Reply} <- lists:flatmap(fun replies/1, Effects), {Of, _, _} <- [term(Reply)]],
    ?ENSURE(Answers -- Made =:= [], {reply_held_back, Id}),
    Deferred = maps:without(Answers, deferred(Copy)),
    case Result#result.defers of
        false -> put({deferred, Copy}, Deferred);
        Tag -> put({deferred, Copy}, Deferred#{Id => Tag})
    end.

refused(#result{id = Id, answers = Answers}) ->
    ?ENSURE(Answers -- [Id] =:= [], {deferred_reply_dropped, Id}).

replies({reply, From, Reply}) ->
    [{From, Reply}];
replies({store, #job{waiters = Waiters, checkers = Checkers}, _Releases}) ->
    [{From, Reply} || {From, Reply, _Role} <- Waiters ++ Checkers];
replies(_Other) ->
    [].

saved(#{receipts := Receipts, marks := Marks}, UnixMs) ->
    Note = fun({_Deadline, Id}, _Receipt) ->
        update({first_saved_ms, Id}, UnixMs, fun(First) -> min(First, UnixMs) end),
        IsOld = UnixMs - get({first_saved_ms, Id}) >= ?BLANK_REPLY_MS,
        IsOld andalso is_map_key(blank, Marks) andalso put({is_reply_old, Id}, true)
    end,
    maps:foreach(Note, Receipts).

%% A call by pid gets the bare reply.
term({ok, Term, _Copy}) -> Term;
term(Bare) -> Bare.

effect({exit, Reason}, Copy) ->
    case get({given_up_ms, Copy}) of
        undefined -> ok;
        Ms -> ?ENSURE(may_give_up(Reason, Ms, Copy), {deferred_reply_cut_off, Copy})
    end;
effect(Effect, Copy) ->
    [put({jobs, Copy}, Number) || {store, #job{number = Number}, _} <- [Effect]],
    [
        put({rests_on, Ref}, (holt_sim_states:of_copy(Copy))#state.key)
     || {{_, Ref}, _Reply} <- replies(Effect)
    ].

%% A passivation gives deferred replies and tasks their time.  A callback, a delete or a failure
%% does not.
may_give_up({shutdown, idle}, _Ms, _Copy) -> false;
may_give_up({shutdown, Why}, _Ms, _Copy) when Why =/= process_redistribution -> true;
may_give_up(_Passivation, Ms, Copy) -> Ms >= fetch({stop_ms, Copy}, never).

%% A copy that has nothing left to do has answered all requests but the deferred calls.
rests(Copy) ->
    IsDone = fetch({done, Copy}, 0) >= fetch({jobs, Copy}, 0),
    Open = maps:without(maps:keys(deferred(Copy)), fetch({open, Copy}, #{})),
    Forgotten = maps:filter(fun(_Subject, Ref) -> not is_parked(Ref, Copy) end, Open),
    ?ENSURE(not IsDone orelse map_size(Forgotten) =:= 0, {request_forgotten, Forgotten}).

has_open_casts(Copy) ->
    Open = [get({request, Ref}) || Ref <- maps:values(fetch({open, Copy}, #{}))],
    [x || {_, #request{origin = Origin}} <- Open, lists:member(Origin, [cast, stored_cast])] =/= [].

%% No call waits for a place.
is_parked(Ref, Copy) ->
    {_, #request{origin = Origin, operation = Operation}} = get({request, Ref}),
    holt_sim_places:is_waiting(Copy) andalso
        (lists:member(Origin, [cast, stored_cast]) orelse lists:member(Operation, [wake, tend])).

%%--------------------------------------------------------------------
%% On the way

%% A reply leaves the entity or its writer.  A refusal may be for a request in the mailbox.
sent({_Node, Ref}, Reply) ->
    ?ENSURE(put({is_answered, Ref}, true) =:= undefined, {answered_twice, Ref}),
    case get({request, Ref}) of
        {Copy, #request{operation = Operation} = Request} ->
            Subject = subject(Operation, Ref),
            Open = fetch({open, Copy}, #{}),
            maps:get(Subject, Open, none) =:= Ref andalso
                put({open, Copy}, maps:remove(Subject, Open)),
            says(Reply, Request, Copy);
        undefined ->
            {error, _} = Reply
    end.

says({error, {outcome_unknown, deferred}}, #request{ticket = {_, _}} = Request, Copy) ->
    says({error, {outcome_unknown, stopped}}, Request, Copy);
says({error, {outcome_unknown, Why}}, #request{operation = {call, {Id, _}}} = Request, Copy) when
    Why =:= timeout; Why =:= stopped
->
    ?ENSURE(Why =:= stopped orelse holt_sim:now() >= Request#request.deadline, {given_up, Id}),
    Why =:= stopped andalso holt_sim_allowance:cut_off(Id, Copy),
    Why =:= stopped andalso put({given_up_ms, Copy}, holt_sim:now()),
    put({deferred, Copy}, maps:remove(Id, deferred(Copy)));
says({error, _}, _Request, _Copy) ->
    ok;
says(Reply, #request{from = {_, Ref}, operation = Operation} = Request, Copy) ->
    IsStored = holt_sim_states:is_stored(get({rests_on, Ref})),
    ?ENSURE(IsStored orelse not rests_on_state(Operation), {reply_before_save, Ref}),
    succeeds(Operation, term(Reply), Request, Copy).

rests_on_state({repair, Action, _Item}) -> Action =:= discard;
rests_on_state({fire_alarm, _}) -> false;
rests_on_state({audit, _}) -> false;
rests_on_state({close, _}) -> false;
rests_on_state(Operation) -> not lists:member(Operation, [stop, wake, tend]).

succeeds({call, {Id, _}}, Reply, #request{from = {_, Ref}, confirm = Confirm}, Copy) ->
    {Of, Key, Said} = Reply,
    {Value, State} = fetch({result, Key}, {discarded, none}),
    ?ENSURE(Of =:= Id andalso Said =:= Value, {wrong_reply, Id}),
    ?ENSURE(holt_sim_states:is_stored(State#state.key), {acknowledged_but_not_stored, Id}),
    IsCurrent =
        holt_sim:setting(store) =:= map orelse
            holt_sim_states:was_current(entity_of(Copy), State#state.value, Id),
    ?ENSURE(not Confirm orelse (IsCurrent andalso is_confirmed(Ref, Copy)), {not_confirmed, Id});
%% An earlier attempt of a repeated batch may still reach another copy, and has to find its count.
%% A delete that shares the write removes that.  A count may also have expired by then, and the row
%% then refuses its ticket.
succeeds({casts, Messages}, Count, #request{from = {_, Ref}, ticket = Ticket} = Request, Copy) ->
    {ClearedAt, _} = fetch({cleared, entity_of(Copy)}, {0, none}),
    HasExpired = element(1, Ticket) =< fetch({horizon, entity_of(Copy)}, 0),
    IsSafe = get({has_receipt, Ticket}) =:= true orelse ClearedAt > Ref orelse HasExpired,
    ?ENSURE(IsSafe orelse not Request#request.confirm, {count_not_stored, Ticket}),
    [
        ?ENSURE(is_handled(Id), {acknowledged_but_not_stored, Id})
     || {Id, _} <- lists:sublist(Messages, Count)
    ];
succeeds({stream, _}, {challenge, _}, _Request, _Copy) ->
    ok;
succeeds({stream, {_, _, First, Messages}}, Reply, _Request, _Copy) ->
    [
        ?ENSURE(holt_sim_casts:is_done(Id), {acknowledged_but_not_stored, Id})
     || {Id, _} <- lists:sublist(Messages, max(0, element(2, Reply) + 1 - First))
    ];
succeeds({audit, Stream}, confirmed, #request{from = {_, Ref}}, Copy) ->
    ?ENSURE(is_confirmed(Ref, Copy), {not_confirmed, Stream}),
    ?ENSURE(not holt_sim_casts:is_in_row(Stream), {open_stream_closed, Stream});
succeeds({close, Stream}, _Reply, _Request, _Copy) ->
    ?ENSURE(not holt_sim_casts:is_in_row(Stream), {open_stream_closed, Stream});
succeeds({drop, _}, _Unsent, #request{from = {_, Ref}}, Copy) ->
    ?ENSURE(is_confirmed(Ref, Copy), {not_confirmed, Ref});
succeeds(Delete, _Reply, #request{from = {_, Ref}}, Copy) when
    Delete =:= delete; Delete =:= erase
->
    ?ENSURE(holt_sim_states:was_current(entity_of(Copy), 0, Ref), {not_deleted, Ref});
succeeds({fire_alarm, _}, done, #request{from = {_, Ref}}, _Copy) ->
    ?ENSURE(holt_sim_states:is_stored(get({rests_on, Ref})), {reply_before_save, Ref});
succeeds({repair, discard, {cast, Stream, Number}}, done, _Request, _Copy) ->
    ?ENSURE(get({left_row, Stream, Number}) =:= true, {discard_not_stored, Number});
succeeds(_Operation, _Reply, _Request, _Copy) ->
    ok.

%% Returns whether the store has found the token good since the request came.
is_confirmed(Ref, Copy) ->
    fetch({confirmed_at, Copy}, 0) > get({taken_at, Ref}).

is_handled(Id) ->
    get({has_failed, Id}) =:= true orelse
        lists:any(fun holt_sim_states:is_stored/1, fetch({results, Id}, [])).

%%--------------------------------------------------------------------
%% At the caller

returned(Id, {ok, _}) ->
    put({has_returned, Id}, true);
returned(_Id, {exit, timeout}) ->
    ok;
returned(Id, {exit, Why}) ->
    HasTime = holt_sim:now() < fetch({retried_until_ms, Id}, 0),
    ?ENSURE(not HasTime orelse ends_retries(Id, Why), {not_retried, Id, Why}),
    failed(Id, Why).

ends_retries(Id, {outcome_unknown, Why}) -> ends_retries(Id, Why);
ends_retries(Id, {store_error, Reason}) -> holt_sim_constraint:ends_retries(Id, Reason);
ends_retries(_Id, Why) -> not lists:member(Why, [fenced, nodedown, killed, stopped, deferred]).

%% Without a fault, only a deferred call can end with an unknown outcome.  Only such a call can lose
%% its reply, or one to an entity that has a small row, has been deleted since, or has no state.
failed(Id, {outcome_unknown, Cause} = Why) ->
    #{defers := Defers} = get({script, Id}),
    IsSmall = map_get(state_bytes_max, holt_sim:setting(config)) < ?LARGE_BYTES,
    IsRemoved = fetch(last_clear, 0) > Id orelse fetch({is_reply_old, Id}, false),
    MayLose = Defers orelse IsSmall orelse IsRemoved,
    ?ENSURE(Cause =/= reply_lost orelse MayLose, {reply_lost, Id}),
    ?ENSURE(Defers orelse not holt_sim:is_graceful(), {call_failed, Id, Why});
failed(Id, Why) ->
    IsOwn = Why =:= overloaded orelse get({has_failed, Id}) =:= true,
    ?ENSURE(IsOwn orelse not holt_sim:is_graceful(), {call_failed, Id, Why}),
    update(refused, [], fun(Ids) -> [Id | Ids] end).

finish() ->
    Stored = [Id || Id <- fetch(refused, []), get({stored_at, Id}) =/= undefined],
    ?ENSURE(Stored =:= [], {refused_but_stored, Stored}).
