%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns the options of a {@link holt_names} instance into those of its three parts.
%%
%% The registry has the instance's name.  Its root process also supervises the scope of groups and
%% the supervisor, which is stopped first.
-module(holt_names_options).

-export([parse/1, of_default/0]).

%% Other values would let a name and its child disagree.
-define(FIXED, [keys, owner_only, ids, children, restart_temporary_on_node_down]).

-define(OF_REGISTRY, [
    conflict, conflict_exit, conflict_grace_ms, quorum, listeners, meta, partitions, compressed,
    delta_crdt_options, value_bytes_max
]).

-define(OF_SCOPE, [publish]).

-spec table() -> holt_validator:table().
table() ->
    [
        {restart, temporary, {one_of, [temporary, transient, permanent]}},
        {start_ms, 30000, {integer_or_infinity, 1, 16#ffffffff},
            "milliseconds from 1 on or infinity"},
        %% The registry refuses the other wrong values.
        {conflict_exit, optional, fun(Exit) -> Exit =/= none end, "wrapped or bare"}
    ].

%% @doc Checks the options, and returns the configuration of the root.
-spec parse(term()) -> {ok, holt_options:config()} | {error, holt_options:cause()}.
parse(Options) ->
    try
        Given = holt_node_filter:with_default_deny(checked(holt_options:merge(Options, #{}))),
        ToCheck = maps:with(?FIXED ++ holt_validator:names(table()), Given),
        Own = maps:remove(conflict_exit, checked(holt_validator:validate(ToCheck, table()))),
        %% Without the option `children' there is nothing to poll.
        OfSupervisor = maps:with(holt_child_options:names() -- [poll_ms], Given),
        OfRegistry = maps:without(?OF_SCOPE ++ maps:keys(Own) ++ maps:keys(OfSupervisor), Given),
        Registry = checked(holt_options:parse(OfRegistry)),
        Common = maps:without(?OF_REGISTRY, OfRegistry),
        Scope = checked(holt_options:parse_scope(maps:with(?OF_SCOPE, Given), Common)),
        {ok, with_parts(Registry, Scope, Common, OfSupervisor, Own)}
    catch
        throw:{?MODULE, Cause} -> {error, Cause}
    end.

-spec checked({ok, Result} | {error, holt_options:cause()}) -> Result.
checked({ok, Result}) -> Result;
checked({error, Cause}) -> throw({?MODULE, Cause}).

-spec with_parts(Config, Config, map(), map(), map()) -> Config when
    Config :: holt_options:config().
with_parts(#{name := Name, members := Members} = Registry, Scope, Common, OfSupervisor, Own) ->
    %% A part's name may be longer than a user's, so it is set after the check.
    Part = fun(Id, Config) ->
        Config#{name := holt_parts:name(Name, Id), members := holt_parts:members(Members, Id)}
    end,
    Groups = Part(groups, Scope),
    Failover = OfSupervisor#{restart_temporary_on_node_down => true},
    #{name := Sup, children := Children} =
        Supervisor = Part(processes, checked(holt_child_options:parse(Failover, Common))),
    Settings = Own#{registry => Name, groups => maps:get(name, Groups), supervisor => Sup},
    Processes = Supervisor#{children := Children#{names := Settings}},
    Registry#{parts => #{groups => Groups, processes => Processes}}.

%% @doc Returns the checked options of the default instance, from the application's `default'.
-spec of_default() -> {ok, map()} | false | {error, holt_options:cause()}.
of_default() ->
    case application:get_env(holt, default, true) of
        false -> false;
        true -> of_default({ok, #{}});
        Options -> of_default(holt_options:merge(Options, #{}))
    end.

-spec of_default(Result) -> Result when Result :: {ok, map()} | {error, holt_options:cause()}.
of_default({ok, #{name := _}}) ->
    {error, {unknown_option, name}};
of_default({ok, Given}) ->
    Active = [{redistribution, active} || not is_map_key(process_redistribution, Given)],
    Options = maps:merge(maps:from_list([{name, holt_default}, {handoff, true} | Active]), Given),
    case parse(Options) of
        {ok, _} -> {ok, Options};
        Error -> Error
    end;
of_default(Error) ->
    Error.
