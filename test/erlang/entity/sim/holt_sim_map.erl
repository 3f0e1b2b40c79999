%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's replicated map, in the place of holt_store_map.  holt_store_map_quorum
%% decides when a save returns and what a load waits for.
%%
%% A node's replica is the writes that have reached it, of which the tokens pick one.  One node at a
%% time lags in what it receives, in what it sends or in both, and so may the questions of loads.
%%
%% A write that has timed out may give way to a later one.  So a write counts as stored only when it
%% is acknowledged, when one that follows from it is, or when it is the last on every node.
-module(holt_sim_map).

-export([statement/4, acknowledged/1, rows/1, lag/1, pinned_node/1, has_heir/1, joined/1, gone/1]).

-import(holt_sim, [at/3, between/2, fetch/2, one_of/1]).

-include("holt_sim.hrl").

-define(LOAD_MS, 3600).

%% A delete has no row, and its token is that of the state which it removes.
-record(write, {id, key, token, row, origin, holders, was_copied = false, finish}).

%%--------------------------------------------------------------------
%% Replicas

%% The latest first.
writes(Key) ->
    fetch({writes, Key}, []).

writes() ->
    lists:keysort(#write.id, lists:flatmap(fun writes/1, fetch(keys, []))).

has(Node, #write{holders = Holders}) ->
    lists:member(Node, Holders).

%% Returns the write that a node shows, or `none', and the last delete that it has.
entry(Node, Key) ->
    {Deletes, Saves} =
        lists:partition(fun is_delete/1, [W || W <- writes(Key), has(Node, W), W#write.token > 0]),
    {Save, Delete} = {highest(Saves), highest(Deletes)},
    case Save =/= none andalso holt_store_map_token:is_deleted(token(Save), token(Delete)) of
        true -> {none, Delete};
        false -> {Save, Delete}
    end.

is_delete(#write{row = Row}) ->
    Row =:= none.

highest([]) ->
    none;
highest([First | Others]) ->
    Higher = fun(One, Other) ->
        hd([One || holt_store_map_token:outranks(token(One), token(Other))] ++ [Other])
    end,
    lists:foldl(Higher, First, Others).

token(none) -> none;
token(#write{token = Token}) -> Token.

version(Node, Key) ->
    {Save, Delete} = entry(Node, Key),
    {token(Save), token(Delete)}.

%% Returns the id of the write from which the node's next one follows.
last(Node, Key) ->
    hd([Id || #write{id = Id} <- tuple_to_list(entry(Node, Key))] ++ [none]).

read(Node, Key) ->
    case entry(Node, Key) of
        {none, _} -> {ok, 0, none};
        {#write{token = Token, row = {Data, _Due}}, _} -> {ok, Token, Data}
    end.

rows(Node) ->
    [
        {Key, Data, Due}
     || Key <- fetch(keys, []), {#write{row = {Data, Due}}, _} <- [entry(Node, Key)]
    ].

%%--------------------------------------------------------------------
%% Statements

statement(acquire, {{Copy, _}, [Key, none]}, Node, Finish) ->
    Load = holt_sim:id(),
    End = fun(Result) -> erase({answers, Load}) =:= undefined orelse Finish(Result) end,
    put({answers, Load}, #{}),
    at(?LOAD_MS, Node, fun() -> End({transient, replica_behind}) end),
    ask(Load, Node, Key, fun() ->
        holt_sim_turns:confirmed(Copy),
        End(read(Node, Key))
    end);
statement(Operation, {{Copy, _} = Job, [Key, Token | Row]}, Node, Finish) ->
    case element(2, read(Node, Key)) =:= Token andalso holt_sim_entity:is_alive(Copy) of
        true ->
            holt_sim_turns:confirmed(Copy),
            perform(Operation, Job, #write{key = Key, token = Token, origin = Node}, Row, Finish);
        false ->
            Finish(fenced)
    end.

perform(renew, _Job, _Write, [none], Finish) ->
    Finish(ok);
perform(delete, Job, Write, [], Finish) ->
    write(Job, Write#write{row = none, finish = fun() -> Finish(ok) end});
perform(save, Job, #write{key = Key, token = Before, origin = Node} = Write, [Data, Due], Finish) ->
    Now = (holt_sim:clocks(Node))#now.unix_ms * 1000000 + holt_sim:id(),
    Token =
        case Before of
            0 -> holt_store_map_token:first(element(2, version(Node, Key)), 0, Now);
            _ -> holt_store_map_token:next(Before, Now)
        end,
    holt_sim_states:carried_in(Job, Data),
    Return = fun() -> Finish({ok, Token}) end,
    write(Job, Write#write{token = Token, row = {Data, Due}, finish = Return}).

write({Copy, _} = Job, #write{key = Key, origin = Node, row = Row} = Given) ->
    #write{id = Id} = Write = Given#write{id = holt_sim:id(), holders = [Node]},
    put({unstored, Id}, {last(Node, Key), Job, Row}),
    put({last_write, Copy}, {Key, Id}),
    put(keys, lists:usort([Key | fetch(keys, [])])),
    put({writes, Key}, [Write | writes(Key)]),
    replace(Write),
    [send(Write, Node, Peer) || Peer <- holt_sim:nodes() -- [Node]].

%% The writer reports a success to a copy.  The second node may have crashed since it got the write.
acknowledged(Copy) ->
    case erase({last_write, Copy}) of
        {Key, Id} ->
            #write{was_copied = IsSafe} = lists:keyfind(Id, #write.id, writes(Key)),
            ?ENSURE(IsSafe orelse get({unstored, Id}) =:= undefined, {saved_on_one_node, Copy}),
            store(Id);
        undefined ->
            ok
    end.

store(Id) ->
    case erase({unstored, Id}) of
        {Before, Job, none} -> store(Before), holt_sim_states:written(Job, none, none);
        {Before, Job, {Data, Due}} -> store(Before), holt_sim_states:written(Job, Data, Due);
        undefined -> ok
    end.

%% A member that has gone is a peer until this node has all that was written before.
peers(Node) ->
    {Gone, When} = fetch(gone, {none, 0}),
    Lacks = fun(#write{id = Id} = Write) -> Id < When andalso not has(Node, Write) end,
    [Gone || When > 0, lists:any(Lacks, writes())] ++ (holt_sim:nodes() -- [Node]).

ask(Load, Node, Key, Done) ->
    Reachable = holt_sim:nodes() -- [Node],
    Peers = peers(Node),
    Try = fun Try() ->
        Answers = fetch({answers, Load}, ended),
        Own = version(Node, Key),
        IsBehind = fun(Theirs) -> holt_store_map_quorum:is_behind(Own, Theirs) end,
        IsHeard =
            Answers =/= ended andalso
                holt_store_map_quorum:has_heard_enough(Peers, Reachable, Own, Answers),
        case IsHeard andalso {heard, lists:any(IsBehind, maps:values(Answers))} of
            {heard, true} -> at(200, Node, Try);
            {heard, false} -> Done();
            false -> ok
        end
    end,
    Take = fun(Peer, Version) ->
        Answers = get({answers, Load}),
        is_map(Answers) andalso put({answers, Load}, Answers#{Peer => Version}),
        Try()
    end,
    Delay = one_of([fun delay/2, fun(_From, _To) -> between(0, 2) end]),
    [
        at(Delay(Node, Peer), Peer, fun() ->
            Version = version(Peer, Key),
            at(Delay(Peer, Node), Node, fun() -> Take(Peer, Version) end)
        end)
     || Peer <- Reachable
    ],
    Try().

%%--------------------------------------------------------------------
%% Replication

lag(Node) ->
    Lag = {Node, one_of([in, in, out, both]), one_of([30, 300, 1500, 1500, 6000])},
    holt_sim:trace("lag: ~p", [Lag]),
    put(lag, Lag).

delay(From, To) ->
    case holt_sim:has_fault(lag) andalso get(lag) of
        {Node, Way, Ms} when Node =:= To, Way =/= out; Node =:= From, Way =/= in ->
            holt_sim:note_trouble(Ms),
            Ms;
        _ ->
            between(0, 2)
    end.

%% A link keeps the order of its writes, and loses those of a node that has gone.
send(#write{key = Key, id = Id}, From, To) ->
    Now = holt_sim:now(),
    Ms = max(Now + delay(From, To), fetch({link, From, To}, 0)),
    put({link, From, To}, Ms),
    Arrive = fun() ->
        #write{holders = Holders} = Write = lists:keyfind(Id, #write.id, writes(Key)),
        replace(Write#write{holders = lists:usort([To | Holders])})
    end,
    at(Ms - Now, To, fun() -> holt_sim:is_alive(From) andalso Arrive() end).

replace(#write{key = Key, id = Id, origin = Origin, holders = Holders} = Write) ->
    Nodes = holt_sim:nodes(),
    Copies = {length(Nodes -- [Origin]), length(Holders -- [Origin])},
    IsSaved = holt_store_map_quorum:is_saved(Copies, {0, 0}),
    Next = Write#write{
        was_copied = Write#write.was_copied orelse length(Holders) >= min(2, length(Nodes)),
        finish = hd([done || IsSaved] ++ [Write#write.finish])
    },
    put({writes, Key}, lists:keyreplace(Id, #write.id, writes(Key), Next)),
    IsSaved andalso Write#write.finish =/= done andalso (Write#write.finish)(),
    IsLast = fun(Node) -> last(Node, Key) =:= Id end,
    Nodes -- Holders =:= [] andalso lists:all(IsLast, Nodes) andalso store(Id).

%% Returns the node on which the next copy has to start, or `none'.  An entity whose save has timed
%% out keeps its name until a second node has that save (holt_entity_store:await_late_writes/2).
%% The model lets the next copy start earlier on the same node, as after a kill.  It may start
%% anywhere in runs without deletes and fast clocks, in which a late save can do no harm.
pinned_node(Key) ->
    case writes(Key) of
        [#write{holders = [Node], origin = Node} | _] -> hd([Node || may_undo(Key)] ++ [none]);
        _ -> none
    end.

may_undo(Key) ->
    #{expire_ms := Ms} = holt_sim:setting(config),
    holt_sim:setting(deletes) orelse Ms =/= infinity orelse
        lists:member(clock, holt_sim:setting(faults)) orelse lists:any(fun is_blank/1, writes(Key)).

%% The poller deletes such a row in any run.
is_blank(#write{row = {Data, _Due}}) ->
    is_map_key(blank, map_get(marks, holt_sim_states:row(Data)));
is_blank(_Delete) ->
    true.

%% Returns whether another node has all that this one has.
has_heir(Node) ->
    Own = [Write || Write <- writes(), has(Node, Write)],
    HasAll = fun(Peer) -> lists:all(fun(Write) -> has(Peer, Write) end, Own) end,
    lists:any(HasAll, holt_sim:nodes() -- [Node]).

%% A joiner takes entities when it has the writes of all peers.
joined(Node) ->
    [replace(Write#write{holders = [Node | Write#write.holders]}) || Write <- writes()].

%% The survivors pass on what they have.
gone(Node) ->
    put(gone, {Node, holt_sim:id()}),
    Without = fun(Writes) ->
        [W#write{holders = Left} || W <- Writes, [_ | _] = Left <- [W#write.holders -- [Node]]]
    end,
    [put({writes, Key}, Without(writes(Key))) || Key <- fetch(keys, [])],
    lists:foreach(fun replace/1, writes()),
    [
        send(Write, hd(Holders), Peer)
     || #write{origin = Origin, holders = Holders} = Write <- writes(),
        not holt_sim:is_alive(Origin),
        Peer <- holt_sim:nodes() -- Holders
    ].
