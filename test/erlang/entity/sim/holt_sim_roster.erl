%% SPDX-License-Identifier: Apache-2.0
%% @doc The roster in the simulator's database, each node's holt_roster, and the rule about stale
%% reads.
%%
%% A view claims as much as is true.  The id of a copy is the version of its name, and a node
%% has each name up to that of the first copy which it has overlooked.
-module(holt_sim_roster).

-export([new/1, ask/2, member/1]).
-export([started/1, renew/2, uncovered/2, store/1, signed/3, consult/1, written/1, may_read/3]).

-import(holt_sim, [fetch/2, update/3, one_of/1]).
-import(holt_sim_entity, [entity_of/1, node_of/1]).

-define(KIND, <<"sim">>).
-define(FRESH_MS, 3000).
-define(UNSIGNED_MS, 60000).

new(Node) ->
    Empty = holt_roster:new(false, 0),
    Joined = holt_roster:join(?KIND, [], holt_roster_wakers:new(1000, unwanted), Empty),
    holt_roster:set_views(?KIND, idle, 0, holt_roster:set_actor(?KIND, Node, fun ask/2, Joined)).

ask(runner, ?KIND) -> {ok, 1}.

member(Roster) ->
    #{?KIND := #{member := Member}} = holt_roster:summaries(Roster),
    Member.

roster(Node) ->
    case get({roster, Node}) of
        undefined -> new(Node);
        Roster -> Roster
    end.

%% A second copy on one node stands for a script, which may be a writer that shows no view.
started(Copy) ->
    Node = node_of(Copy),
    Rivals = [{get({actor, Rival}), Rival} || Rival <- fetch({copies, entity_of(Copy)}, [])],
    Actor = hd([Copy || lists:keymember(Node, 1, Rivals)] ++ [Node]),
    put({actor, Copy}, Actor),
    Peers = [Peer || Peer <- holt_sim:nodes(), Peer =/= Actor, holt_sim:chance(80)],
    Versions = [{Peer, proplists:get_value(Peer, Rivals, Copy) - 1} || Peer <- Peers],
    View = holt_roster_entry:view(Actor, ring(Copy, Actor, Peers), Versions),
    Signs = Actor =:= Node orelse holt_sim:chance(50),
    Signs andalso holt_sim:setting(store) =:= postgres andalso put({view, Copy}, View).

ring(Copy, Actor, Peers) ->
    Members = lists:sort([Actor | Peers]),
    case lists:nth(1 + entity_of(Copy) rem length(Members), Members) of
        Actor -> holt_roster_entry:ring([{Member, 1} || Member <- Members]);
        _Other -> none
    end.

%%--------------------------------------------------------------------
%% In the place of holt_store_roster

renew(Copies, Node) ->
    Entries = ending(Copies, Node),
    store(Entries),
    signed(Entries, holt_sim:now(), Node).

uncovered(Copies, Node) ->
    lists:all(fun holt_sim_entity:is_alive/1, Copies) orelse
        put({roster, Node}, holt_roster:doubt(holt_sim:now(), roster(Node))),
    ending(Copies, Node).

ending(Copies, Node) ->
    [
        holt_roster_entry:takes(?KIND, View)
     || Copy <- Copies,
        <<View/binary>> <- [get({view, Copy})],
        not holt_roster_member:is_shown(View, holt_sim:now(), member(roster(Node)))
    ].

store(Entries) ->
    New = [{holt_roster_entry:encode(Entry), holt_sim:now()} || Entry <- Entries],
    update(roster_rows, [], fun(Older) -> New ++ Older end).

signed(Entries, Began, Node) ->
    put({roster, Node}, holt_roster:written(Entries, stored, Began, holt_sim:now(), roster(Node))).

%%--------------------------------------------------------------------
%% In the place of holt_entity_roster

consult(Copy) ->
    case get({view, Copy}) of
        undefined ->
            [];
        Own ->
            PolledMs = holt_sim:now() - one_of([0, 500, 1000, 1000, 2900, 20000]),
            Roster = roster(node_of(Copy)),
            Looked = holt_roster:looked(seen(PolledMs), PolledMs, PolledMs, fun ask/2, Roster),
            Vouch = holt_roster_member:vouch({Own, Copy}, member(Looked)),
            [{vouched, AfterMs, UntilMs} || {AfterMs, UntilMs} <- [Vouch]]
    end.

seen(PolledMs) ->
    Valid = holt_roster_entry:valid_ms(),
    IsKept = fun({_, Ms}) -> Ms + Valid + holt_roster_entry:kept_ms() > PolledMs end,
    Kept = lists:takewhile(IsKept, fetch(roster_rows, [])),
    [{holt_roster_entry:decode(Bytes), Ms + Valid} || {Bytes, Ms} <- Kept, Ms < PolledMs].

%%--------------------------------------------------------------------
%% The rule

written(Copy) ->
    Add = fun(Earlier) -> [{holt_sim:now(), Copy} | Earlier] end,
    get({view, Copy}) =:= undefined orelse update({signed_writes, entity_of(Copy)}, [], Add).

%% Returns whether a copy may begin a turn with a token that the store has last confirmed then.
may_read(Copy, ConfirmedMs, BeganMs) ->
    Missed = [
        Writer
     || {Ms, Writer} <- fetch({signed_writes, entity_of(Copy)}, []),
        Writer =/= Copy andalso ConfirmedMs < Ms andalso Ms < BeganMs - ?FRESH_MS
    ],
    get({view, Copy}) =/= undefined andalso Missed =:= [] andalso
        ConfirmedMs >= BeganMs - ?UNSIGNED_MS.
