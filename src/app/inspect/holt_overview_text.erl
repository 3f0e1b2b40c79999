%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Formats the data of {@link holt_overview} as tables.
-module(holt_overview_text).

-export([format/1]).

%% The most characters of a child's id and of its reason.
-define(LABEL_MAX, 60).
-define(REASON_MAX, 160).
%% A shorter replication lag is normal.
-define(LAG_MS, 1000).

-type text() :: unicode:chardata().
-type instance() :: holt_overview:instance().
-type answers() :: holt_overview:answers().

-spec format(holt_overview:overview()) -> text().
format(#{instances := []}) ->
    ["No holt instance is running on ", atom_to_list(node()), ".\n"];
format(#{instances := Instances, answers := Answers}) ->
    lists:join($\n, [instance(Instance, Answers) || Instance <- Instances]).

-spec instance(instance() | map(), answers()) -> text().
instance(#{error := Reason} = Instance, _Answers) ->
    [title(Instance), ": has stopped or cannot be read: ", show(Reason, ?REASON_MAX), $\n];
instance(#{members := Members} = Instance, Answers) ->
    Columns = columns(Instance),
    Head = ["member", "state" | lists:map(fun atom_to_list/1, Columns)],
    Rows = [
        [member(Member, Instance), state(Info, Instance, Answers)] ++
            [number(Column, Info, Instance) || Column <- Columns]
     || #{member := Member} = Info <- Members
    ],
    Heading = [title(Instance), ": ", lists:join(", ", summary(Instance)), $\n],
    [Heading, table([Head | Rows]), down(Instance, Answers), stuck(Instance, Answers)].

%%--------------------------------------------------------------------
%% The heading

-spec title(map()) -> text().
title(#{title := Title, kind := Kind}) ->
    [show(Title, ?LABEL_MAX), " (", kind(Kind), ")"].

-spec kind(holt_overview:kind()) -> string().
kind(groups) -> "group scope";
kind(names) -> "named processes";
kind(entity) -> "entity type";
kind(leased) -> "singleton with a lease";
kind(Kind) -> atom_to_list(Kind).

-spec summary(instance()) -> [text()].
summary(#{totals := Totals, is_restarting := IsRestarting} = Instance) ->
    Children = [
        {Column, total(Column, Instance)}
     || is_map_key(counts, Instance), Column <- columns(Instance)
    ],
    [io_lib:format("~s ~b", [What, Count]) || {What, Count} <- Totals ++ Children] ++
        ["NO QUORUM" || not maps:get(has_quorum, Instance, true)] ++
        ["RESTARTING on this node" || IsRestarting].

-spec total(running | active | down, instance()) -> non_neg_integer().
total(active, Instance) ->
    total(running, Instance);
total(State, #{counts := Counts}) ->
    lists:sum([Count || {{_Member, Of}, Count} <- maps:to_list(Counts), Of =:= State]).

%%--------------------------------------------------------------------
%% Members

-spec columns(instance()) -> [atom()].
columns(#{kind := map}) -> [];
columns(#{kind := registry}) -> [names];
columns(#{kind := groups}) -> [memberships];
columns(#{kind := leased}) -> [running];
columns(#{kind := entity}) -> [active, down];
columns(_Supervisor) -> [running, down].

-spec number(Column :: atom(), holt_overview:member(), instance()) -> text().
number(_Column, #{state := legacy}, _Instance) ->
    "?";
number(active, Info, Instance) ->
    number(running, Info, Instance);
number(Column, #{member := Member}, #{counts := Counts}) ->
    integer_to_list(maps:get({Member, Column}, Counts, 0));
number(_Column, #{names := Count}, _Instance) ->
    integer_to_list(Count).

-spec member(holt_nif:member() | undefined, instance()) -> text().
member(undefined, _Instance) -> "none";
member({Name, Node}, #{name := Name}) -> atom_to_list(Node);
member({Other, Node}, _Instance) -> [atom_to_list(Node), " (", holt_error:name(Other), ")"].

-spec state(holt_overview:member(), instance(), answers()) -> text().
state(#{state := present, member := {Name, Node}} = Info, #{title := Title}, Answers) ->
    #{lag_ms := LagMs, is_drained := IsDrained, shown := IsShown} = Info,
    Starting = fact({starting, Name}, Node, Answers),
    Notes =
        ["catching up" || not IsShown] ++
            [io_lib:format("~b s behind", [LagMs div 1000]) || LagMs >= ?LAG_MS] ++
            ["takes no children" || IsDrained] ++
            [io_lib:format("~b starting", [Starting]) || is_integer(Starting), Starting > 0] ++
            ["holds the lease" || fact({lease, Title}, Node, Answers) =:= held],
    lists:join(", ", [presence(Info, maps:get(Node, Answers, not_asked)) | Notes]);
state(#{state := absent, actor := 0}, _Instance, _Answers) ->
    "never seen";
state(#{state := absent, absent_ms := Ms}, _Instance, _Answers) ->
    io_lib:format("lost for ~b s", [Ms div 1000]);
state(#{state := suspect}, _Instance, _Answers) ->
    "suspect";
state(#{state := paused}, _Instance, _Answers) ->
    "holt is stopped";
state(#{state := legacy}, _Instance, _Answers) ->
    "up, release 0.1.0".

-spec presence(holt_overview:member(), Answer :: term()) -> text().
presence(#{contact := vouched}, _Answer) ->
    "reached only by other members";
presence(#{actor := Actor}, Answer) ->
    case holt_actor:is_daemon(Actor) of
        true -> "up, holtd";
        false -> answered(Answer)
    end.

-spec answered(Answer :: term()) -> text().
answered(#{}) -> "up";
answered(not_asked) -> "up";
%% The member runs release 0.1.0.
answered({error, {failed, {exception, undef, _}}}) -> "up, earlier release";
answered({error, _}) -> "no answer".

-spec fact(Key :: tuple(), node(), answers()) -> term().
fact(Key, Node, Answers) ->
    case Answers of
        #{Node := #{Key := Value}} -> Value;
        #{} -> unknown
    end.

%%--------------------------------------------------------------------
%% What is down

-spec down(instance(), answers()) -> text().
down(#{kind := leased, counts := Counts, title := Id}, Answers) when map_size(Counts) =:= 0 ->
    case [Node || Node <- maps:keys(Answers), fact({lease, Id}, Node, Answers) =:= held] of
        [] -> "  down: no member that answers holds the lease; the store or the child may fail\n";
        [_ | _] -> "  down: it is starting, or has exited and is not to be restarted\n"
    end;
down(#{kind := singleton, counts := Counts}, _Answers) when map_size(Counts) =:= 0 ->
    "  down: it has yet to start, or has exited and is not to be restarted\n";
down(#{down := [_ | _] = Down} = Instance, Answers) ->
    Rows = [
        [show(Label, ?LABEL_MAX), member(Member, Instance), why(Child, Answers)]
     || #{label := Label, member := Member} = Child <- Down
    ],
    More = total(down, Instance) - length(Down),
    Rest = [io_lib:format("  ... and ~b more~n", [More]) || More > 0],
    [$\n, table([["down", "member", "why"] | Rows]), Rest];
down(_Instance, _Answers) ->
    [].

-spec stuck(instance(), answers()) -> text().
stuck(#{kind := entity, title := Type}, Answers) ->
    Total = fun(Kind) ->
        Counts = [fact({stuck, Type, Kind}, Node, Answers) || Node <- maps:keys(Answers)],
        lists:sum(lists:filter(fun erlang:is_integer/1, Counts))
    end,
    case [Total(cast), Total(alarm)] of
        [0, 0] -> [];
        Totals -> io_lib:format("~n  stuck: stored casts ~b, alarms ~b~n", Totals)
    end;
stuck(_Instance, _Answers) ->
    [].

-spec why(holt_overview:down(), answers()) -> text().
why(#{state := lost}, _Answers) ->
    "waiting: its member is lost";
why(#{state := no_quorum}, _Answers) ->
    "waiting: no quorum";
why(#{state := State, member := undefined}, _Answers) ->
    child_state(State);
why(#{state := State, member := {Name, Node}, id := Id}, Answers) ->
    case {fact({child, Name, Id}, Node, Answers), Answers} of
        {#{state := running}, _} -> "has just started";
        {#{reason := none}, _} -> child_state(State);
        {#{state := Own, reason := Reason}, _} -> [atom_to_list(Own), ": ", reason(Reason)];
        {busy, _} -> [child_state(State), ": its start function has not returned"];
        {_, #{Node := #{}}} -> child_state(State);
        _ -> [child_state(State), ": its member did not give the reason"]
    end.

-spec child_state(atom()) -> string().
child_state(failing_over) -> "failing over";
child_state(State) -> atom_to_list(State).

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
    Line = string:replace(holt_error:show(Term, 12), "\n", " ", all),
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
