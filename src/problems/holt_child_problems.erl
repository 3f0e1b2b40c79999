%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Describes the problems of this node's supervisors and singletons.
-module(holt_child_problems).

-export([find/1, hung/1]).

%% One restart is over by then, and so is a new node's wait for its peers.
-define(DOWN_MS, 2000).
-define(QUORUM_MS, 10000).

-spec find([holt_conditions:condition()]) -> [holt_problems:finding()].
find([]) ->
    [];
find(Conditions) ->
    Failing = [
        {Name, {Crashes, Id}}
     || {{Name, Id}, Crashes} <- holt_crashes:list(Conditions), holt_crashes:is_failing(Crashes)
    ],
    Groups = maps:groups_from_list(fun({Name, _}) -> Name end, fun({_, One}) -> One end, Failing),
    Running = maps:filter(fun(Name, _) -> is_list(holt_nif:members(Name)) end, Groups),
    maps:values(maps:map(fun down/2, Running)) ++
        [list_failed(Name, Kind) || {{list_failed, Name}, Kind} <- Conditions] ++
        no_quorum([Name || {{no_quorum, Name}, _} <- Conditions]).

-spec down(Instance :: atom(), [{holt_crashes:crashes(), term()}, ...]) -> holt_problems:finding().
down(Name, Children) ->
    {{_, _, Error}, Id} = lists:min(Children),
    {Kind, Owner} = holt_problem_text:owner(Name),
    Title = holt_error:show(Owner, 10),
    Reason = [[" (", holt_error:name(Error), ")"] || Error =/= none, Error =/= hidden],
    Finding = #{
        key => {children_down, Name},
        kind => children_down,
        subject => Owner,
        instance => Name,
        after_ms => ?DOWN_MS
    },
    case Kind of
        singleton ->
            Finding#{
                message => ["singleton ", Title, " keeps crashing or cannot start", Reason],
                ending => ["singleton ", Title, " is no longer down on this node"]
            };
        instance ->
            Count = integer_to_list(length(Children)),
            Finding#{
                message => [
                    ["supervisor ", Title, ": its child ", holt_child_label:text(Name, Id)],
                    [" keeps crashing or cannot start", Reason],
                    [["; ", Count, " children do so on this node"] || length(Children) > 1]
                ],
                ending => ["supervisor ", Title, ": its children are no longer down on this node"]
            }
    end.

-spec hung(UnixMs :: integer()) -> [holt_problems:finding()].
hung(Now) ->
    [
        hung({Name, Pid}, Hung, Now, Count, Identity)
     || {Name, {Count, Oldest}} <- maps:to_list(holt_hung_children:summary()),
        {Pid, Hung} <- Oldest,
        is_process_alive(Pid),
        Identity <- identify({Name, Pid})
    ].

%% A supervisor may have stopped since the child was seen.
-spec identify(holt_hung_children:child()) -> [{Subject :: term(), unicode:chardata()}].
identify({Name, Pid}) ->
    case holt_problem_text:owner(Name) of
        {singleton, Id} ->
            [{Id, ["singleton ", holt_error:show(Id, 10)]}];
        {instance, Owner} ->
            Supervisor = ["supervisor ", holt_error:show(Owner, 10)],
            [
                {{Owner, Id}, [Supervisor, ": its child ", holt_child_label:text(Name, Id)]}
             || {ok, Id, _Keeper} <- [holt_keepers:child_of(Name, Pid)]
            ]
    end.

-spec hung(Child, Hung, UnixMs :: integer(), OfInstance :: pos_integer(), Identity) ->
    holt_problems:finding()
when
    Child :: holt_hung_children:child(),
    Hung :: holt_hung_children:hung(),
    Identity :: {Subject :: term(), unicode:chardata()}.
hung({Name, Pid}, #{since := Since, messages := Messages} = Hung, Now, Count, {Subject, Title}) ->
    #{
        key => {child_hung, Pid},
        kind => child_hung,
        subject => Subject,
        instance => Name,
        after_ms => 0,
        since => Since,
        crowd => {child_hung, Name},
        message => [
            [Title, " has kept requests waiting in one callback for "],
            holt_problem_text:duration(max(0, Now - Since)),
            ["; messages in its mailbox: ", integer_to_list(Messages)],
            [["; hung children of this supervisor: ", integer_to_list(Count)] || Count > 1],
            ["; it is at", holt_problem_text:stack(map_get(stack, Hung))]
        ],
        ending => [Title, " is no longer in that callback"]
    }.

-spec list_failed(Supervisor :: atom(), ErrorKind :: atom()) -> holt_problems:finding().
list_failed(Name, Kind) ->
    Function = holt_child_label:source(holt_children:config(Name)),
    Title = ["supervisor ", holt_error:show(Name, 10), ": "],
    #{
        key => {list_failed, Name},
        kind => list_failed,
        subject => Name,
        instance => Name,
        after_ms => 0,
        message => [
            [Title, "its children stay as they are, because ", Function, " has failed"],
            [" (", holt_error:name(Kind), "); call it in a shell to see the whole error"]
        ],
        ending => [Title, Function, " no longer fails on this node"]
    }.

-spec no_quorum(Supervisors :: [atom()]) -> [holt_problems:finding()].
no_quorum([]) ->
    [];
no_quorum(Names) ->
    [
        #{
            key => {no_quorum},
            kind => no_quorum,
            subject => node(),
            instance => holt,
            after_ms => ?QUORUM_MS,
            message => [
                "this node reaches too few members for a quorum, and runs nothing of ",
                holt_problem_text:instances(Names),
                "; if the missing nodes are dead and will not return under their names, call ",
                holt_syntax:hint(
                    "holt_cluster:evict(Instance, absent)", "Holt.Cluster.evict(instance, :absent)"
                ),
                " for each"
            ],
            ending => "this node no longer lacks a quorum"
        }
    ].
