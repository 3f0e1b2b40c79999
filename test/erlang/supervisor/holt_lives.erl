%% SPDX-License-Identifier: Apache-2.0
%% @doc Judges what has become of children, by a record that others than holt have kept: the
%% children themselves ({@link holt_witness}), and who has asked for them.
%%
%% ```
%%   {started, Begin, End, Node, Id}        start_child was called there, and has said that it runs;
%%   {stopped, Begin, End, Node, Id}        terminate_child likewise; End is infinity if it said
%%                                          anything else, or nothing
%%   {begins, Time, Id, Pid}                its own reading of the clock; `born' can be much later
%%   {born, Time, Id, Pid, Others}          it begins, while these processes of its id are alive
%%   {died, Time, Id, Pid, Reason}          known to be dead
%%   {killed, Begin, End, Node}             a node
%%   {cut, Time, Node, Other}               they lose each other
%%   {healed, Time}                         no cut is left
%%   {joined, Begin, End, Node}             a member came, and nothing else was going on
%%   {trouble, Time, What}                  for whoever reads it
%%   {rest, Time, [{Id, Pid}]}              all that live, when nothing was in the way any more
%% '''
%%
%% A record goes from one rest to the next. Two nodes are *together* until they are cut from each
%% other or one is killed, and not again before the next rest. Somebody *knows* what he was
%% answered, and what has ended on his node, as long as he is not killed; and what was answered is
%% known to one more, if nobody was cut off: it survives one death. A process that ends by itself
%% while there is another one of its id, or right after that, may be the one that was about to be
%% stopped. Who asks for a child, and loses the member that is to run it, asks another one: then two
%% may begin. And while a cut stands, a claim from beyond it may have reached one member of a side
%% and not another: the one takes the child over anew, and it begins while the other's is stopped.
%%
%% Time is that of {@link holt_record:now_ns/0}.
-module(holt_lives).

-export([check/2, count/1]).

-export_type([event/0, violation/0, known/0]).

-type ns() :: integer().
-type id() :: term().
-type event() ::
    {started | stopped, ns(), ns() | infinity, node(), id()}
    | {begins, ns(), id(), pid()}
    | {born, ns(), id(), pid(), [pid()]}
    | {died, ns(), id(), pid(), Reason :: term()}
    | {killed, ns(), ns(), node()}
    | {cut, ns(), node(), node()}
    | {healed, ns()}
    | {joined, ns(), ns(), node()}
    | {trouble, ns(), atom()}
    | {rest, ns(), [{id(), pid()}]}.

-type violation() ::
    %% Two at once, on nodes that are together.
    {twice, id(), pid(), Other :: pid()}
    %% At rest it runs nowhere, though it was started and has not ended; or more than once.
    | {missing, id()}
    | {many, id(), [pid()]}
    %% It had ended for good, and somebody who is together with this node knew.
    | {risen, id(), pid()}
    %% It was born or has died because a member came.
    | {moved, id(), pid(), Joined :: node()}
    | no_rest.

%% How each child stood at the last rest.
-type known() :: #{id() => runs | ended}.

-record(facts, {
    started = #{} :: #{id() => [{sure | unsure, ns(), ns() | infinity}]},
    ended = #{} :: #{id() => [{sure | unsure, ns(), node()}]},
    %% Those that were alive when one was born, and when they died.
    lives = #{} :: #{id() => #{pid() => ns() | infinity}},
    born = #{} :: #{id() => [ns()]},
    began = #{} :: #{pid() => ns()},
    killed = [] :: [{ns(), ns(), node()}],
    cuts = [] :: [{ns(), node(), node()}],
    healed = [] :: [ns()],
    %% When these were stopped, because another member has the child.
    yielded = #{} :: #{pid() => ns()},
    joined = [] :: [{ns(), ns(), node()}]
}).

%% Who knows tells the others: after so long they know, too, and a death is not so late.
-define(HEARD_NS, 2000000000).

%% @doc Everything that is wrong from one rest to the next; and how the children stand there.
-spec check([event()], known()) -> {[violation()], known()}.
check(Events, Before) ->
    Facts = facts(Events),
    Wrong = lists:append([judge(Event, Facts, Before) || Event <- Events]),
    case [Lives || {rest, _, Lives} <- Events] of
        [Lives] ->
            {AtRest, After} = rest(by_id(Lives), Facts, Before),
            {Wrong ++ AtRest, After};
        [] ->
            {[no_rest | Wrong], Before}
    end.

%%--------------------------------------------------------------------
%% What is known, and by whom

facts(Events) ->
    Nodes = #facts{
        killed = [{Begin, End, Node} || {killed, Begin, End, Node} <- Events],
        cuts = [{Time, Node, Other} || {cut, Time, Node, Other} <- Events],
        born = by_id([{Id, Time} || {born, Time, Id, _, _} <- Events]),
        began = maps:from_list([{Pid, Time} || {begins, Time, _, Pid} <- Events]),
        healed = [Time || {healed, Time} <- Events],
        yielded = maps:from_list([
            {Pid, Time}
         || {died, Time, _, Pid, {shutdown, process_redistribution}} <- Events
        ]),
        joined = [{Begin, End, Node} || {joined, Begin, End, Node} <- Events]
    },
    lists:foldl(fun learn/2, Nodes, lists:keysort(2, Events)).

learn({started, Begin, End, Node, Id}, #facts{started = All} = Facts) ->
    Facts#facts{started = add(Id, {answered(End, Node, Facts), Begin, End}, All)};
learn({stopped, _, End, Node, Id}, #facts{ended = All} = Facts) ->
    Sure = sure(answered(End, Node, Facts) =:= sure andalso not may_miss_a_start(Id, End, Facts)),
    Facts#facts{ended = add(Id, {Sure, End, Node}, All)};
learn({born, _, Id, Pid, Others}, #facts{lives = Lives} = Facts) ->
    Alive = maps:from_keys([Pid | Others], infinity),
    Facts#facts{lives = Lives#{Id => maps:merge(maps:get(Id, Lives, #{}), Alive)}};
learn({died, Time, Id, Pid, Reason}, #facts{ended = Ends, lives = Lives} = Facts) ->
    All = maps:get(Id, Lives, #{}),
    Others = [One || {One, End} <- maps:to_list(All), One =/= Pid, is_recent(End, Time)],
    %% Nobody waits until others know that.
    Sure = sure(Others =:= [] andalso later_kills(Time, node(Pid), Facts) =:= []),
    Ended = [add(Id, {Sure, Time, node(Pid)}, Ends) || Reason =:= normal],
    Facts#facts{ended = hd(Ended ++ [Ends]), lives = Lives#{Id => All#{Pid => Time}}};
learn(_, Facts) ->
    Facts.

%% A start that was retried across a netsplit has made two records.  A termination removes only
%% those that it has seen, so the other may survive unless the netsplit had healed before.
may_miss_a_start(Id, Time, #facts{born = Born, cuts = Cuts, healed = Healed} = Facts) ->
    Starts = [
        At
     || At <- maps:get(Id, Born, []),
        {_, Begin, End} <- maps:get(Id, Facts#facts.started, []),
        Begin =< At andalso At =< End
    ],
    length(Starts) > 1 andalso [Cut || {Cut, _, _} <- Cuts, Cut =< lists:max(Starts)] =/= [] andalso
        [At || At <- Healed, At > lists:min(Starts), At + ?HEARD_NS < Time] =:= [].

is_recent(infinity, _Time) -> true;
is_recent(End, Time) -> End + ?HEARD_NS > Time.

answered(infinity, _Node, _Facts) ->
    unsure;
answered(Time, Node, #facts{cuts = Cuts} = Facts) ->
    sure(
        later_kills(Time, Node, Facts) =:= [] orelse
            (Cuts =:= [] andalso length(later_kills(Time, any, Facts)) =:= 1)
    ).

sure(true) -> sure;
sure(false) -> unsure.

later_kills(Time, Node, #facts{killed = Killed}) ->
    [At || {_, End, At} <- Killed, Node =:= any orelse Node =:= At, End > Time - ?HEARD_NS].

is_together(Node, Node, _Time, _Facts) ->
    true;
is_together(Node, Other, Time, #facts{killed = Killed} = Facts) ->
    [] =:= [At || {Begin, _, At} <- Killed, lists:member(At, [Node, Other]), Begin =< Time] andalso
        not is_cut(Node, Other, Time, Facts).

is_cut(Node, Other, Time, #facts{cuts = Cuts}) ->
    Both = lists:sort([Node, Other]),
    [] =/= [Cut || {Cut, A, B} <- Cuts, lists:sort([A, B]) =:= Both, Cut =< Time].

%% A cut stands, and it is about to be stopped.
yields_in_cut(Pid, Time, #facts{cuts = Cuts, healed = Healed, yielded = Yielded}) ->
    Stands = fun({Cut, _, _}) ->
        Cut =< Time andalso [H || H <- Healed, Cut < H, H < Time] =:= []
    end,
    lists:any(Stands, Cuts) andalso maps:get(Pid, Yielded, never) < Time + ?HEARD_NS.

%% A netsplit has left two copies.  The winner may move before the loser's turn to stop has come,
%% and its successor then runs beside that loser.
loses_to_predecessor(Id, Loser, Time, #facts{lives = Lives, began = Began} = Facts) ->
    IsPredecessor = fun({Pid, Died}) ->
        Died =< Time andalso is_recent(Died, Time) andalso maps:get(Loser, Began, 0) < Died andalso
            is_cut(node(Pid), node(Loser), Died, Facts)
    end,
    lists:any(IsPredecessor, maps:to_list(maps:get(Id, Lives))) andalso
        maps:get(Loser, Facts#facts.yielded, never) < Time + ?HEARD_NS.

%% It was being asked for, and somebody has been lost.
is_asked_again(Id, Time, #facts{started = Started, killed = Killed, cuts = Cuts}) ->
    Losses = [At || {At, _, _} <- Killed ++ Cuts, At =< Time],
    Losses =/= [] andalso
        lists:any(
            fun({_, Begin, End}) -> Begin =< Time andalso Time =< End end,
            maps:get(Id, Started, [])
        ).

%%--------------------------------------------------------------------
%% One event

judge({born, Time, Id, Pid, Others}, Facts, Before) ->
    Node = node(Pid),
    Began = maps:get(Pid, Facts#facts.began, Time),
    IsRisen =
        maps:get(Id, Before, runs) =:= ended orelse
            lists:any(
                fun({Sure, End, Knows}) ->
                    Sure =:= sure andalso End + ?HEARD_NS < Began andalso
                        is_together(Knows, Node, Began, Facts)
                end,
                maps:get(Id, Facts#facts.ended, [])
            ),
    Beside = [Other || Other <- Others, is_together(Node, node(Other), Time, Facts)],
    IsLoser = fun(One) ->
        yields_in_cut(One, Time, Facts) orelse loses_to_predecessor(Id, One, Time, Facts)
    end,
    Wrong = [One || One <- Beside, node(One) =:= Node orelse not IsLoser(One)],
    [{twice, Id, Pid, Other} || Other <- Wrong, not is_asked_again(Id, Time, Facts)] ++
        [{risen, Id, Pid} || IsRisen] ++
        moved(Time, Id, Pid, Facts);
judge({died, Time, Id, Pid, _Reason}, Facts, _Before) ->
    moved(Time, Id, Pid, Facts);
judge(_, _Facts, _Before) ->
    [].

moved(Time, Id, Pid, #facts{joined = Joined}) ->
    [{moved, Id, Pid, Node} || {Begin, End, Node} <- Joined, Begin =< Time, Time =< End].

%%--------------------------------------------------------------------
%% At rest

rest(Lives, #facts{started = Started} = Facts, Before) ->
    Ids = maps:keys(maps:merge(maps:merge(Before, Started), Lives)),
    Stand = [{Id, maps:get(Id, Lives, [])} || Id <- Ids],
    Wrong = [wrong(Id, Pids, expected(Id, Facts, Before)) || {Id, Pids} <- Stand],
    {lists:append(Wrong), maps:from_list([{Id, stands(Pids)} || {Id, Pids} <- Stand])}.

%% Who was started and is not there, though perhaps nobody had heard of it, will not come later.
stands([]) -> ended;
stands([_ | _]) -> runs.

wrong(Id, [], runs) -> [{missing, Id}];
wrong(Id, [_ | _] = Pids, ended) -> [{risen, Id, Pid} || Pid <- Pids];
wrong(Id, [_, _ | _] = Pids, _) -> [{many, Id, Pids}];
wrong(_, _, _) -> [].

expected(Id, #facts{started = Started, ended = Ended}, Before) ->
    Ends = [Sure || {Sure, _, _} <- maps:get(Id, Ended, [])],
    Starts = [Sure || {Sure, _, _} <- maps:get(Id, Started, [])],
    case Before of
        #{Id := ended} -> ended;
        #{Id := runs} when Ends =:= [] -> runs;
        #{} when Starts =:= [], not is_map_key(Id, Before) -> ended;
        #{} ->
            case {lists:member(sure, Ends), Ends, lists:member(sure, Starts)} of
                {true, _, _} -> ended;
                {false, [], true} -> runs;
                _ -> either
            end
    end.

%%--------------------------------------------------------------------
%% How much

%% @doc How much has happened. A gap is the time in which a child ran nowhere, before it ran again.
-spec count([event()]) -> #{atom() => non_neg_integer()}.
count(Events) ->
    None = #{births => 0, deaths => 0, kills => 0, moves => 0, longest_gap_ms => 0},
    {Counts, _} = lists:foldl(fun count/2, {None, #{}}, Events),
    Counts.

count({born, Time, Id, Pid, Others}, {#{births := Births} = Counts, Dead}) ->
    #{moves := Moves, longest_gap_ms := Longest} = Counts,
    {Moved, Gap} =
        case Dead of
            #{Id := {Died, Node}} when Others =:= [] ->
                {length([Node || Node =/= node(Pid)]), (Time - Died) div 1000000};
            #{} ->
                {0, 0}
        end,
    Next = #{
        births => Births + 1, moves => Moves + Moved, longest_gap_ms => max(Gap, Longest)
    },
    {maps:merge(Counts, Next), Dead};
count({died, Time, Id, Pid, _Reason}, {#{deaths := Deaths} = Counts, Dead}) ->
    {Counts#{deaths := Deaths + 1}, Dead#{Id => {Time, node(Pid)}}};
count({killed, _, _, _}, {#{kills := Kills} = Counts, Dead}) ->
    {Counts#{kills := Kills + 1}, Dead};
count(_, Acc) ->
    Acc.

%%--------------------------------------------------------------------
%% Maps of lists

by_id(Pairs) ->
    lists:foldl(fun({Id, Pid}, Map) -> add(Id, Pid, Map) end, #{}, Pairs).

add(Key, Value, Map) ->
    maps:update_with(Key, fun(Values) -> [Value | Values] end, [Value], Map).
