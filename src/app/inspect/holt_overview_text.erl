%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Formats the result of {@link holt_cluster:status/0} as tables.
-module(holt_overview_text).

-export([format/1]).
%% For the dashboard
-export([kind/1, store/1, summary/1, state/2, note/1, label/1, why/1, reason/1, show/2]).

%% The most characters of a child's id and of its reason.
-define(LABEL_MAX, 60).
-define(REASON_MAX, 160).
%% Counts are printed in this order.
-define(COUNTS, [names, memberships, groups, keys, active, running, down, tasks]).

-type text() :: unicode:chardata().
-type instance() :: holt_cluster:instance_status().

-spec format(holt_cluster:status()) -> text().
format(#{instances := [], node := Node}) ->
    ["No holt instance is running on ", atom_to_list(Node), ".\n"];
format(#{instances := Instances, nodes := Nodes, problems := Problems}) ->
    NotReady = [
        [atom_to_list(Node), " is not ready: ", holt_ready_text:explain(Reasons), $\n]
     || #{node := Node, readiness := {error, Reasons}} <- Nodes
    ],
    Trouble = lists:map(fun problem/1, Problems) ++ [NotReady || NotReady =/= []],
    lists:join($\n, Trouble ++ lists:map(fun instance/1, Instances)).

-spec problem(holt_cluster:problem()) -> text().
problem(#{kind := Kind, node := Node, since := Ms, message := Message}) ->
    io_lib:format("PROBLEM ~s on ~ts since ~s~n  ~ts~n", [Kind, Node, time(Ms), Message]).

-spec instance(instance()) -> text().
instance(#{state := {unreadable, _}} = Instance) ->
    heading(Instance);
instance(#{members := Members} = Instance) ->
    Columns = columns([Counts || #{counts := Counts} <- Members]),
    Head = ["member", "state" | lists:map(fun atom_to_list/1, Columns)],
    Rows = [
        [member(Node, Notes), state(State, Notes) | [number(Column, Counts) || Column <- Columns]]
     || #{node := Node, state := State, notes := Notes, counts := Counts} <- Members
    ],
    [heading(Instance), table([Head | Rows]), down(Instance), tasks(Instance), stuck(Instance)].

%%--------------------------------------------------------------------
%% The heading

-spec heading(instance()) -> text().
heading(#{name := Name, kind := Kind} = Instance) ->
    Store = [["; stored in ", store(Its)] || #{store := Its} <- [Instance]],
    [show(Name, ?LABEL_MAX), " (", kind(Kind), "): ", summary(Instance), Store, $\n].

-spec store(holt_cluster:store()) -> text().
store(map) -> "memory";
store({sqlite, Path}) -> ["SQLite (", Path, ")"];
store({postgres, Table}) -> ["PostgreSQL (", Table, ")"];
store({custom, Module}) -> holt_error:name(Module).

-spec kind(holt_cluster:kind()) -> string().
kind(groups) -> "group scope";
kind(names) -> "named processes";
kind(entity) -> "entity type";
kind(leased_singleton) -> "singleton with a lease";
kind(Kind) -> atom_to_list(Kind).

-spec summary(instance()) -> text().
summary(#{state := {unreadable, Reason}}) ->
    ["has stopped or cannot be read: ", show(Reason, ?REASON_MAX)];
summary(#{state := State, counts := Counts}) ->
    Totals = [[atom_to_list(Column), " ", number(Column, Counts)] || Column <- columns([Counts])],
    Trouble =
        ["NO QUORUM" || State =:= no_quorum] ++ ["RESTARTING on this node" || State =:= restarting],
    lists:join(", ", Totals ++ Trouble).

-spec columns([holt_cluster:counts()]) -> [atom()].
columns(AllCounts) ->
    [Column || Column <- ?COUNTS, lists:any(fun(C) -> is_map_key(Column, C) end, AllCounts)].

-spec number(Column :: atom(), holt_cluster:counts()) -> text().
number(Column, Counts) ->
    case Counts of
        #{Column := Count} -> integer_to_list(Count);
        #{} -> "?"
    end.

%%--------------------------------------------------------------------
%% Members

-spec member(node() | undefined, [holt_cluster:note()]) -> text().
member(undefined, _Notes) ->
    "none";
member(Node, Notes) ->
    [atom_to_list(Node) | [[" (", holt_error:name(Name), ")"] || {name, Name} <- Notes]].

-spec state(holt_cluster:node_state(), [holt_cluster:note()]) -> text().
state(lost, Notes) ->
    ["lost" | [io_lib:format(" for ~b s", [Ms div 1000]) || {lost_ms, Ms} <- Notes]];
state(State, Notes) ->
    lists:join(", ", [state(State) | lists:flatmap(fun note/1, Notes)]).

-spec state(holt_cluster:node_state()) -> string().
state(up) -> "up";
state(holtd) -> "up, holtd";
state(no_answer) -> "no answer";
state(indirect) -> "reached only by other members";
state(suspect) -> "suspect";
state(stopped) -> "holt is stopped";
state(never_seen) -> "never seen".

%% @doc Returns no text for a note that is shown as part of the member or its state.
-spec note(holt_cluster:note()) -> [text()].
note(catching_up) -> ["catching up"];
note({lag_ms, Ms}) -> [io_lib:format("~b s behind", [Ms div 1000])];
note(call_only) -> ["only calls"];
note(drained) -> ["takes no children"];
note({starting, Count}) -> [io_lib:format("~b starting", [Count])];
note(holds_lease) -> ["holds the lease"];
note({Key, _}) when Key =:= name; Key =:= lost_ms -> [].

%%--------------------------------------------------------------------
%% What is down

-spec down(instance()) -> text().
down(#{down := []}) ->
    [];
down(#{down := [#{state := State} = Singleton]}) when
    State =:= not_started; State =:= no_lease; State =:= finished
->
    ["  down: ", why(Singleton), $\n];
down(#{down := Down, counts := #{down := Total}}) ->
    Rows = [[label(Child), member(Node, []), why(Child)] || #{node := Node} = Child <- Down],
    More = Total - length(Down),
    Rest = [io_lib:format("  ... and ~b more~n", [More]) || More > 0],
    [$\n, table([["down", "member", "why"] | Rows]), Rest].

-spec tasks(instance()) -> text().
tasks(#{longest_tasks := Tasks}) ->
    Rows = [
        [show(Name, ?LABEL_MAX), show(Id, ?LABEL_MAX), atom_to_list(Node), time(Since)]
     || #{name := Name, id := Id, node := Node, since := Since} <- Tasks
    ],
    [$\n, table([["longest tasks", "entity", "member", "since"] | Rows])];
tasks(_Instance) ->
    [].

-spec time(UnixMs :: integer()) -> string().
time(Ms) ->
    calendar:system_time_to_rfc3339(Ms div 1000, [{offset, "Z"}]).

-spec stuck(instance()) -> text().
stuck(#{counts := #{stuck_casts := Casts, stuck_alarms := Alarms}}) when Casts + Alarms > 0 ->
    io_lib:format("~n  stuck: stored casts ~b, alarms and tasks ~b~n", [Casts, Alarms]);
stuck(_Instance) ->
    [].

-spec label(holt_cluster:down()) -> text().
label(#{start := {Module, Function, _}} = Child) ->
    cut(holt_child_label:text(maps:get(names, Child, []), Module, Function), ?LABEL_MAX);
label(#{id := Id}) ->
    show(Id, ?LABEL_MAX).

-spec why(holt_cluster:down()) -> text().
why(#{state := State, cause := Cause}) ->
    [child_state(State), cause(Cause)].

-spec child_state(holt_cluster:down_state()) -> string().
child_state(lost) -> "waiting: its member is lost";
child_state(no_quorum) -> "waiting: no quorum";
child_state(failing_over) -> "failing over";
child_state(just_started) -> "has just started";
child_state(not_started) -> "it has yet to start, or has exited and is not to be restarted";
child_state(no_lease) -> "no member that answers holds the lease; the store or the child may fail";
child_state(State) -> atom_to_list(State).

-spec cause(none | start_not_returned | no_answer | {reason, term()}) -> text().
cause(none) -> [];
cause(start_not_returned) -> ": its start function has not returned";
cause(no_answer) -> ": its member did not give the reason";
cause({reason, Reason}) -> [": ", reason(Reason)].

-spec reason(term()) -> text().
reason({name_taken, {Registry, Key, Holder}}) when is_pid(Holder) ->
    Name = [show(Key, ?LABEL_MAX), " in ", show(Registry, ?LABEL_MAX)],
    ["the name ", Name, " is held by a process on ", atom_to_list(node(Holder))];
reason({Error, [{_Module, _Function, _Arguments, _Location} | _Stack]}) ->
    show(Error, ?REASON_MAX);
reason(Reason) ->
    show(Reason, ?REASON_MAX).

%%--------------------------------------------------------------------
%% Text

-spec show(term(), Max :: pos_integer()) -> text().
show(Term, Max) ->
    cut(holt_error:show(Term, 12), Max).

-spec cut(text(), Max :: pos_integer()) -> text().
cut(Text, Max) ->
    Line = string:replace(Text, "\n", " ", all),
    case string:length(Line) > Max of
        true -> [string:slice(Line, 0, Max - 3), "..."];
        false -> Line
    end.

-spec table(Rows :: [[text(), ...], ...]) -> text().
table([Head | _] = Rows) ->
    Widen = fun(Row, Widths) ->
        lists:zipwith(fun(Cell, Width) -> max(string:length(Cell), Width) end, Row, Widths)
    end,
    Widths = lists:foldl(Widen, [0 || _ <- Head], Rows),
    [row(Row, Widths) || Row <- Rows].

-spec row([text(), ...], Widths :: [non_neg_integer()]) -> text().
row([Last], _Widths) -> ["  ", Last, $\n];
row([Cell | Cells], [Width | Widths]) -> ["  ", string:pad(Cell, Width) | row(Cells, Widths)].
