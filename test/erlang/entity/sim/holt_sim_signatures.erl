%% SPDX-License-Identifier: Apache-2.0
%% @doc The signatures in the simulator's database, and the rule about stale reads.
%%
%% A signature claims as much as is true.  The id of a copy is the version of its name, and a node
%% has each name up to that of the first copy which it has overlooked.
-module(holt_sim_signatures).

-export([started/1, renew/2, uncovered/2, store/1, signed/3, consult/1, written/1, may_read/3]).

-import(holt_sim, [fetch/2, update/3, one_of/1]).
-import(holt_sim_entity, [entity_of/1, node_of/1]).

-define(FRESH_MS, 3000).
-define(UNSIGNED_MS, 60000).

%% A second copy on one node stands for a script, which may be of a release that does not sign.
started(Copy) ->
    Node = node_of(Copy),
    Rivals = [{get({actor, Rival}), Rival} || Rival <- fetch({copies, entity_of(Copy)}, [])],
    Actor = hd([Copy || lists:keymember(Node, 1, Rivals)] ++ [Node]),
    put({actor, Copy}, Actor),
    Peers = [Peer || Peer <- holt_sim:nodes(), Peer =/= Actor, holt_sim:chance(80)],
    Versions = [{Peer, proplists:get_value(Peer, Rivals, Copy) - 1} || Peer <- Peers],
    Signature = holt_signature:new(<<"sim">>, Actor, ring(Copy, Actor, Peers), Versions),
    Signs = Actor =:= Node orelse holt_sim:chance(50),
    Signs andalso holt_sim:setting(store) =:= postgres andalso put({signature, Copy}, Signature).

ring(Copy, Actor, Peers) ->
    Members = lists:sort([Actor | Peers]),
    case lists:nth(1 + entity_of(Copy) rem length(Members), Members) of
        Actor -> holt_signature:ring([{Member, 1} || Member <- Members]);
        _Other -> none
    end.

%%--------------------------------------------------------------------
%% In the place of holt_postgres_signer

renew(Copies, Node) ->
    Signatures = ending(Copies, Node),
    store(Signatures),
    signed(Signatures, holt_sim:now(), Node).

uncovered(Copies, Node) ->
    lists:all(fun holt_sim_entity:is_alive/1, Copies) orelse put({doubt_ms, Node}, holt_sim:now()),
    ending(Copies, Node).

ending(Copies, Node) ->
    [
        Signature
     || Copy <- Copies,
        <<Signature/binary>> <- [get({signature, Copy})],
        fetch({valid_ms, Node, Signature}, 0) =< holt_sim:now()
    ].

store(Signatures) ->
    New = [{Signature, holt_sim:now()} || Signature <- Signatures],
    update(signatures, [], fun(Older) -> New ++ Older end).

signed(Signatures, Began, Node) ->
    [put({valid_ms, Node, Its}, Began + holt_signature:valid_ms()) || Its <- Signatures].

%%--------------------------------------------------------------------
%% In the place of holt_entity_witness

consult(Copy) ->
    case get({signature, Copy}) of
        undefined ->
            [];
        Own ->
            PolledMs = holt_sim:now() - one_of([0, 500, 1000, 1000, 2900, 20000]),
            DoubtMs = fetch({doubt_ms, node_of(Copy)}, -1),
            [{vouched, holt_signature:doubt_until(seen(PolledMs), {Own, Copy}, DoubtMs), PolledMs}]
    end.

seen(PolledMs) ->
    Valid = holt_signature:valid_ms(),
    IsKept = fun({_, Ms}) -> Ms + Valid + holt_signature:kept_ms() > PolledMs end,
    Kept = lists:takewhile(IsKept, fetch(signatures, [])),
    [{Signature, Ms + Valid} || {Signature, Ms} <- Kept, Ms < PolledMs].

%%--------------------------------------------------------------------
%% The rule

written(Copy) ->
    Add = fun(Earlier) -> [{holt_sim:now(), Copy} | Earlier] end,
    get({signature, Copy}) =:= undefined orelse update({signed_writes, entity_of(Copy)}, [], Add).

%% Returns whether a copy may begin a turn with a token that the store has last confirmed then.
may_read(Copy, ConfirmedMs, BeganMs) ->
    Missed = [
        Writer
     || {Ms, Writer} <- fetch({signed_writes, entity_of(Copy)}, []),
        Writer =/= Copy andalso ConfirmedMs < Ms andalso Ms < BeganMs - ?FRESH_MS
    ],
    get({signature, Copy}) =/= undefined andalso Missed =:= [] andalso
        ConfirmedMs >= BeganMs - ?UNSIGNED_MS.
