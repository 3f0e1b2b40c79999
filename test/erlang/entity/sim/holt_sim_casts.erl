%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about casts, and about how often a message is handled.
-module(holt_sim_casts).

-export([queued/3, event/2, runs/3, accepted/4, stranded/3, effect/2, applied/1]).
-export([is_stored/1, is_done/1, is_in_row/1, is_applied_in/2, unapplied/0, are_all_held/0]).
-export([unapplied/1, give_up/2]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

%% Returns whether a message is a stored cast.
is_stored(Id) ->
    get({pair, Id}) =/= undefined.

is_done(Id) ->
    not lists:member(Id, unapplied()).

%% Returns whether the stored row of a stream's sender has casts of it.
is_in_row(Stream) ->
    {{_, Sender}, _Kind} = holt_stored_casts:sender(Stream),
    holt_stored_casts:is_open(Stream, fetch({outbox, Sender}, holt_stored_casts:new())).

is_applied_in(Inbox, Id) ->
    {Stream, Position} = get({source, Id}),
    case holt_entity_inbox:admit(Stream, none, 1, Inbox) of
        {ok, Last} -> Last >= Position;
        _NoRecord -> false
    end.

unapplied() ->
    fetch(unapplied, []).

unapplied(Sender) ->
    [Id || Id <- unapplied(), element(1, get({pair, Id})) =:= Sender].

%% Returns the casts of a stream up to a number.  They may be applied or not, but at most once.
give_up(Stream, Last) ->
    put({is_given_up, Stream}, true),
    Ids = [Id || Position <- lists:seq(1, Last), Id <- fetch({cast_at, Stream, Position}, [])],
    lists:foreach(fun give_up/1, Ids),
    Ids.

give_up(Id) ->
    put({pair, Id}, discarded),
    put({has_failed, Id}, true),
    put(unapplied, unapplied() -- [Id]).

%% Returns whether each stream waits for a cast that always crashes, or for an ordinary cast.
are_all_held() ->
    First = maps:from_list([{get({pair, Id}), Id} || Id <- lists:reverse(unapplied())]),
    lists:all(fun is_held/1, maps:values(First)).

is_held(Id) ->
    {Sender, Receiver} = get({pair, Id}),
    IsBehind = fun(Copy) -> holt_sim_queue:has_queued(Copy, Receiver) end,
    map_get(is_poison, get({script, Id})) orelse lists:any(IsBehind, fetch({copies, Sender}, [])).

%% An ordinary cast enters its node's queue.
queued(Id, Sender, Receiver) ->
    put({ticket, Id}, batch),
    get({may_overtake, Id}) =:= true orelse put({route, Id}, {Sender, Receiver}).

%% The source of a run makes its request id.
runs(Copy, Id, #run{source = Source, callback = Callback, alarm = Key}) ->
    Earlier = put({source, Id}, Source),
    MayRepeat = get({ticket, Id}) =/= undefined orelse is_stored(Id) orelse Key =/= none,
    ?ENSURE(Earlier =:= undefined orelse MayRepeat, {handled_twice, Id}),
    ?ENSURE(Earlier =:= undefined orelse Earlier =:= Source, {request_id_changed, Id}),
    ?ENSURE(Source =/= none orelse not MayRepeat, {no_request_id, Id}),
    IsOwn = Source =:= none orelse lists:member(put({owner, Source}, Id), [undefined, Id]),
    ?ENSURE(IsOwn orelse Callback =:= handle_alarm, {request_id_shared, Id}),
    IsDelivered = is_tuple(Source) andalso is_binary(element(1, Source)),
    ?ENSURE(is_stored(Id) orelse not IsDelivered, {cast_before_its_save, Id}),
    ?ENSURE(not IsDelivered orelse is_known(element(1, Source), Copy), {stream_unproven, Id}).

%% A change keeps its casts even if the row is too small for them: it fails instead.
accepted(#result{id = Id, casts = Casts}, HasChanged, MayBeUnstored, Copy) ->
    Storing =
        case {MayBeUnstored, HasChanged orelse is_stored(Id)} of
            {false, _} -> always;
            {true, true} -> if_room;
            {true, false} -> optional
        end,
    owe([Cast || {Cast, _} <- Casts], Storing, Copy).

%% No node would deliver these casts.  Only a stop gets another token for a row that is removed.
stranded(Ids, Callback, Copy) ->
    IsOptional = Callback =:= after_save andalso get({has_removed_row, Copy}) =:= true,
    owe(Ids, {stranded, IsOptional}, Copy).

owe(Ids, Storing, Copy) ->
    #state{key = Key} = holt_sim_states:of_copy(Copy),
    Owed = maps:from_keys(Ids, {Key, Storing}),
    update({owed, Copy}, #{}, fun(Earlier) -> maps:merge(Earlier, Owed) end).

effect({reply, _, _} = Effect, Copy) ->
    note_challenges(Effect, Copy);
effect({store, #job{number = Number, operation = Operation}, Releases} = Effect, Copy) ->
    Operation =:= delete andalso put({streams, Copy}, #{}),
    note_challenges(Effect, Copy),
    [release(Release, Number, Copy) || Release <- Releases];
%% The copy has removed its row, and another has written it since.
effect({emit, {failed, fenced}}, Copy) ->
    put({got_no_token, Copy}, true);
effect({emit, casts_not_stored}, Copy) ->
    put({too_large, Copy}, map_get(row_bytes_max, holt_sim:setting(config)) < 16000000);
effect({cast, Casts}, Copy) ->
    IsTooLarge = erase({too_large, Copy}) =:= true,
    [leaves(Id, IsTooLarge, Copy) || {_, Messages} <- maps:values(Casts), {Id, _} <- Messages];
effect({emit, {discarded, {cast, _, Cast}}}, Copy) ->
    put({discarded_cast, Copy}, id(Cast));
effect({exit, _}, Copy) ->
    Owed = fetch({owed, Copy}, #{}),
    ?ENSURE(map_size(Owed) =:= 0 orelse get({store_failed, Copy}) =:= true, {cast_lost, Owed});
effect(_Other, _Copy) ->
    ok.

id(Cast) ->
    element(1, binary_to_term(Cast)).

%% Only the casts of an accepted result leave, and each only once.
leaves(Id, IsTooLarge, Copy) ->
    Owed = fetch({owed, Copy}, #{}),
    ?ENSURE(is_map_key(Id, Owed), {cast_of_discarded_result, Id}),
    {{Key, Storing}, Others} = maps:take(Id, Owed),
    put({owed, Copy}, Others),
    case Storing of
        {stranded, IsOptional} ->
            ?ENSURE(IsOptional orelse may_be_unable_to_store(Copy), {cast_not_stored, Id}),
            put({may_overtake, Id}, true);
        _OfHandler ->
            IsAllowed = Storing =:= optional orelse (Storing =:= if_room andalso IsTooLarge),
            ?ENSURE(IsAllowed, {cast_not_stored, Id}),
            ?ENSURE(holt_sim_states:is_stored(Key), {cast_before_its_save, Id})
    end.

may_be_unable_to_store(Copy) ->
    get({store_failed, Copy}) =:= true orelse get({got_no_token, Copy}) =:= true orelse
        map_get(row_bytes_max, holt_sim:setting(config)) < ?LARGE_BYTES.

%% A parcel may also have the casts of a row that the copy has loaded.
release({Stream, {parcel, Parcel}}, Number, Copy) ->
    #{receiver := {_, Receiver}, first := First, casts := Casts} = Parcel,
    Owed = fetch({owed, Copy}, #{}),
    Ids = [Id || Id <- lists:map(fun id/1, Casts), is_map_key(Id, Owed)],
    put({owed, Copy}, maps:without(Ids, Owed)),
    %% A copy whose save fails may have given the same numbers to other casts.
    holt_sim_states:carry(Copy, Number, fun() ->
        [put({cast_at, Stream, At}, [id(Cast)]) || {At, Cast} <- lists:enumerate(First, Casts)],
        [stored(Id, Copy, Receiver) || Id <- Ids]
    end);
release({Stream, {skip, Position}}, Number, Copy) ->
    case holt_sim_turns:operation(Copy) of
        {drop, Asked} ->
            ?ENSURE(lists:member({Stream, Position, true}, Asked), {cast_lost, Stream});
        Operation ->
            Id = erase({discarded_cast, Copy}),
            ?ENSURE(Operation =:= {repair, discard, {cast, Stream, Position}}, {cast_lost, Id}),
            holt_sim_states:carry(Copy, Number, fun() -> discarded(Id, Stream, Position) end)
    end;
release(_Close, _Number, _Copy) ->
    ok.

stored(Id, Copy, Receiver) ->
    put({pair, Id}, {holt_sim_entity:entity_of(Copy), Receiver}),
    put({route, Id}, {Copy, Receiver}),
    put(unapplied, unapplied() ++ [Id]).

%% An attempt that is under way may still apply the cast, but only once.
discarded(Id, Stream, Position) ->
    put({left_row, Stream, Position}, true),
    give_up(Id).

%% A copy applies a stream of which its row has a record, or whose sender has returned a challenge
%% that the copy has made since it last had no row.  Otherwise another copy may have applied the
%% stream, and removed its row again.
event({stored, _, {loaded, Data, _}}, Copy) ->
    Streams = holt_entity_inbox:streams(map_get(inbox, holt_sim_states:row(Data))),
    put({streams, Copy}, maps:from_keys(Streams, recorded));
event({request, #request{operation = {stream, {_Stream, Proof, _, _}}}}, Copy) ->
    put({is_returned, Copy, Proof}, true);
event({request, #request{operation = {skip, {_Stream, Proof, _}}}}, Copy) ->
    put({is_returned, Copy, Proof}, true);
%% The store has been too slow to give the copy a token.
event({stored, _, cancelled}, Copy) ->
    put({got_no_token, Copy}, true);
event(_Other, _Copy) ->
    ok.

note_challenges(Effect, Copy) ->
    [
        update({streams, Copy}, #{}, fun(Streams) -> Streams#{Stream => Challenge} end)
     || {{_, Ref}, {ok, {challenge, Challenge}, _}} <- holt_sim_replies:replies(Effect),
        {_, #request{operation = {_StreamOrSkip, About}}} <- [get({request, Ref})],
        Stream <- [element(1, About)]
    ].

is_known(Stream, Copy) ->
    case get({streams, Copy}) of
        #{Stream := recorded} -> true;
        #{Stream := Challenge} -> get({is_returned, Copy, Challenge}) =:= true;
        #{} -> false
    end.

%% The result of a message is stored for the first time.
applied(#result{id = Id, callback = Callback}) ->
    holt_sim_erasure:applied(Id),
    IsNew = Callback =/= handle_alarm orelse put({is_fired, get({source, Id})}, true) =/= true,
    ?ENSURE(IsNew, {request_id_shared, Id}),
    case get({pair, Id}) of
        {_Sender, _Receiver} = Pair ->
            [Next | _] = [Other || Other <- unapplied(), get({pair, Other}) =:= Pair],
            ?ENSURE(Next =:= Id, {cast_out_of_order, Id}),
            put(unapplied, unapplied() -- [Id]);
        _OrdinaryOrDiscarded ->
            ok
    end,
    keeps_order(Id, get({route, Id})).

%% The casts of one process keep their order, stored or not, but its successor can overtake them.
%% A repeat may store a cast that has failed or changed nothing before.
keeps_order(_Id, undefined) ->
    ok;
keeps_order(Id, {Sender, _Receiver} = Route) ->
    IsNext = Id > fetch({last_applied, Route}, 0),
    IsRepeat = get({has_failed, Id}) =:= true orelse length(get({results, Id})) > 1,
    ?ENSURE(IsNext orelse IsRepeat, {cast_out_of_order, Id}),
    IsOwn = not is_stored(Id) orelse get({loader, holt_sim_entity:entity_of(Sender)}) =:= Sender,
    IsNext andalso IsOwn andalso put({last_applied, Route}, Id).
