%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Answers the overview of another node, or of this one, with what is not replicated.
%%
%% The caller may run another release, so unknown questions are ignored.
-module(holt_overview_probe).

-export([answer/1]).

-export_type([question/0, answer/0]).

%% A keeper does not answer while a start function runs.
-define(KEEPER_MS, 500).
-define(TASKS_MAX, 5).

-type question() ::
    {children, Sup :: atom(), Ids :: [term()]}
    | {lease, Id :: term()}
    | {stuck | tasks, module()}
    | none.
-type answer() :: #{
    {child, Sup :: atom(), Id :: term()} => holt_keeper:info() | busy,
    %% The number of start functions that are running.
    {starting, Sup :: atom()} => non_neg_integer(),
    {stuck, module(), cast | alarm} => non_neg_integer(),
    {tasks, module()} => non_neg_integer(),
    {longest_tasks, module()} => [holt_cluster:running_task()],
    %% Present on the node that holds the lease.
    {lease, Id :: term()} => held
}.

-spec answer([question()]) -> answer().
answer(Questions) ->
    Keepers = [
        {{child, Sup, Id}, Keeper}
     || {children, Sup, Ids} <- Questions, Id <- Ids, {ok, Keeper} <- [holt_keepers:find(Sup, Id)]
    ],
    Ask = fun({_Key, Keeper}) -> holt_keeper:call(Keeper, info) end,
    Replies = holt_parallel:map(Ask, Keepers, ?KEEPER_MS),
    Children = lists:flatmap(fun child/1, Replies),
    maps:from_list(Children ++ lists:flatmap(fun fact/1, Questions)).

-spec child({{Key, Keeper :: pid()}, Reply :: term()}) -> [{Key, holt_keeper:info() | busy}].
child({{Key, _Keeper}, #{} = Info}) -> [{Key, Info}];
child({{Key, _Keeper}, {error, timeout}}) -> [{Key, busy}];
child({_, {error, _Gone}}) -> [].

-spec fact(question() | term()) -> [{Key :: tuple(), term()}].
fact({children, Sup, Ids}) ->
    try
        Names = [{{names, Sup, Id}, holt_child_label:names(Sup, Id)} || Id <- Ids],
        [{{starting, Sup}, length(holt_keepers:starting(Sup))} | Names]
    catch
        %% The supervisor is not running here.
        error:badarg -> []
    end;
fact({lease, Id}) ->
    Config = holt_singleton_sup:find(Id),
    [{{lease, Id}, held} || Config =/= none, holt_singleton_lease:standing(Config) =/= error];
fact({stuck, Type}) ->
    [{{stuck, Type, Kind}, holt_entity_stuck:count(Type, Kind)} || Kind <- [cast, alarm]];
fact({tasks, Type}) ->
    case holt_entity_config:find(Type) of
        {invalid, _NotRunning} ->
            [];
        #{} ->
            Longest = [
                #{id => holt_entity_sandbox:id(Id), name => Name, node => node(), since => Since}
             || #{id := Id, name := Name, since := Since} <-
                    holt_running_tasks:longest(Type, ?TASKS_MAX)
            ],
            Count = holt_running_tasks:count(Type),
            [{{tasks, Type}, Count}, {{longest_tasks, Type}, Longest}]
    end;
fact(_Other) ->
    [].
