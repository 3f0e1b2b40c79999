%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns the options of a {@link holt_names} instance into those of its three parts.
%%
%% The registry has the instance's name.  Its root process also supervises the scope of groups and
%% the supervisor, which is stopped first.
-module(holt_names_options).

-export([parse/1, of_default/0]).

-define(OWN, #{restart => temporary, start_ms => 30000}).

%% Other values would let a name and its child disagree.
-define(FIXED, [keys, owner_only, ids, children, restart_temporary_on_node_down]).

-define(OF_REGISTRY, [
    conflict, conflict_exit, conflict_grace_ms, quorum, voters, listeners, meta, partitions,
    compressed, delta_crdt_options, value_bytes_max
]).

%% @doc Checks the options, and returns the configuration of the root.
-spec parse(term()) -> {ok, holt_options:config()} | {error, holt_options:cause()}.
parse(Options) ->
    try
        Given = holt_node_filter:with_default_deny(checked(holt_options:merge(Options, ?OWN))),
        maps:foreach(fun(Key, Value) -> checked(check(Key, Value)) end, Given),
        Own = maps:with(maps:keys(?OWN), Given),
        OfSupervisor = maps:filter(fun(Key, _) -> holt_child_options:is_own(Key) end, Given),
        OfRegistry = maps:without(maps:keys(Own) ++ maps:keys(OfSupervisor), Given),
        Registry = checked(holt_options:parse(OfRegistry)),
        Common = maps:without(?OF_REGISTRY, OfRegistry),
        {ok, with_parts(Registry, Common, OfSupervisor, Own)}
    catch
        throw:{?MODULE, Cause} -> {error, Cause}
    end.

-spec checked({ok, Result} | {error, holt_options:cause()}) -> Result.
checked({ok, Result}) -> Result;
checked({error, Cause}) -> throw({?MODULE, Cause}).

-spec check(term(), term()) -> {ok, term()} | {error, holt_options:cause()}.
check(restart, Type) when Type =/= temporary, Type =/= transient, Type =/= permanent ->
    {error, {bad_option, restart, Type, "temporary, transient or permanent"}};
check(start_ms, Ms) when
    Ms =/= infinity, not (is_integer(Ms) andalso Ms > 0 andalso Ms < 1 bsl 32)
->
    {error, {bad_option, start_ms, Ms, "milliseconds from 1 on or infinity"}};
check(conflict_exit, none) ->
    {error, {bad_option, conflict_exit, none, "wrapped or bare"}};
check(Key, Value) ->
    case lists:member(Key, ?FIXED) of
        true -> {error, {unknown_option, Key}};
        false -> {ok, Value}
    end.

-spec with_parts(holt_options:config(), map(), map(), map()) -> holt_options:config().
with_parts(#{name := Name, members := Members} = Registry, Common, OfSupervisor, Own) ->
    %% A part's name may be longer than a user's, so it is set after the check.
    Part = fun(Id, Config) ->
        Config#{name := holt_parts:name(Name, Id), members := holt_parts:members(Members, Id)}
    end,
    Groups = Part(groups, checked(holt_options:parse_scope(Common))),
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
