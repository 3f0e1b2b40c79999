%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Warns of application settings that holt does not read.  They do not stop the application,
%% because a configuration may be shared with another version of holt.
-module(holt_unknown_settings).

-include_lib("kernel/include/logger.hrl").

-export([warn/0, known/0]).

%% @doc Returns the settings that holt reads.
-spec known() -> [atom(), ...].
known() ->
    [
        clock_offset_ms,
        compat,
        debug,
        default,
        discovery,
        drain_on_sigterm,
        entity_defaults,
        gossip,
        hosting,
        message_loss,
        node_allow,
        node_deny,
        show_log,
        silence_ms,
        telemetry
    ].

%% @doc Logs a warning for each unknown setting.
-spec warn() -> ok.
warn() ->
    Keys = [Key || {Key, _} <- application:get_all_env(holt), is_atom(Key)],
    {Modules, Others} = lists:partition(fun is_module/1, Keys -- known()),
    lists:foreach(fun warn/1, Others),
    lists:foreach(fun warn_of_module/1, lists:filter(fun ignores_setting/1, Modules)).

%% A module with `use Holt' reads the setting that has its name.  So may one that is defined later.
%% An entity type warns when it starts, since a script defines it later.
-spec ignores_setting(module()) -> boolean().
ignores_setting(Module) ->
    code:ensure_loaded(Module) =:= {module, Module} andalso
        not erlang:function_exported(Module, holt_route, 1) andalso not is_entity_type(Module).

-spec is_entity_type(module()) -> boolean().
is_entity_type(Module) ->
    Behaviours = proplists:append_values(behaviour, Module:module_info(attributes)),
    lists:member(holt_entity, Behaviours) orelse lists:member('Elixir.Holt.Entity', Behaviours).

-spec warn_of_module(module()) -> ok.
warn_of_module(Module) ->
    ?LOG_WARNING(
        "holt: the setting ~ts is ignored; give these options where you start that module",
        [holt_error:name(Module)],
        holt_log:meta()
    ).

-spec is_module(atom()) -> boolean().
is_module(Key) ->
    lists:prefix("Elixir.", atom_to_list(Key)) orelse code:which(Key) =/= non_existing.

-spec warn(atom()) -> ok.
warn(Key) ->
    Text = atom_to_list(Key),
    {Edits, Nearest} = lists:min([{distance(Text, atom_to_list(Of)), Of} || Of <- known()]),
    Advice =
        case 2 * Edits =< length(Text) of
            true -> ["did you mean ", holt_error:name(Nearest), "?"];
            false -> "the settings are listed in docs/reference/options.md"
        end,
    ?LOG_WARNING(
        "holt: the setting ~ts is unknown and ignored; ~ts",
        [holt_error:name(Key), Advice],
        holt_log:meta()
    ).

%% The Levenshtein distance.  A row has the distances to each prefix of `Right'.
-spec distance(string(), string()) -> non_neg_integer().
distance(Left, Right) ->
    Next = fun(Char, [First | _] = Row) -> row(Char, Right, Row, First + 1) end,
    lists:last(lists:foldl(Next, lists:seq(0, length(Right)), Left)).

-spec row(char(), string(), Above :: Row, Last :: non_neg_integer()) -> Row when
    Row :: [non_neg_integer()].
row(_Char, [], _Above, Last) ->
    [Last];
row(Char, [Char | Right], [Diagonal | Above], Last) ->
    [Last | row(Char, Right, Above, Diagonal)];
row(Char, [_ | Right], [Diagonal, Up | Above], Last) ->
    [Last | row(Char, Right, [Up | Above], 1 + lists:min([Diagonal, Up, Last]))].
