%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The options and the supervision tree of a singleton.
%%
%% Without a store, the singleton is the static child of a {@link holt_supervisor} of its own.  With
%% one, {@link holt_singleton_lease} runs it, and a registry makes its pid known.  Neither starts
%% while {@link holt_singleton_mode} yields to nodes that run the other.
-module(holt_singleton_sup).

-behaviour(supervisor).

-export([parse/1, start_link/1, find/1, forget/1, all/0, topics/1]).
-export([init/1, start_child/1, run/1]).

-export_type([config/0]).

-type config() :: #{
    id := term(),
    key := binary(),
    child := holt_child:child(),
    %% The supervisor or registry, and its options.
    name := atom(),
    options := map(),
    members := holt_members:members(),
    %% The instance of the other mode, and the name of the process of holt_singleton_mode.
    other_name := atom(),
    mode := atom(),
    store := holt_entity_store:store() | none,
    store_check := boolean(),
    lease_ms := pos_integer(),
    poll_ms := pos_integer(),
    %% The name of the lease process and of its table.
    lease := atom(),
    %% The name of the process of holt_singleton_outcome.
    outcome := atom()
}.

-define(OF_MEMBERS, [members, node_allow, node_deny, settle_ms]).
-define(OF_SUPERVISORS, [
    distribution, attributes, takeover_ms, max_restarts, max_seconds, backoff, quarantine_ms
]).
-define(OF_LEASES, [
    {store_check, true, boolean},
    {poll_ms, 1000, {integer, 1, 16#ffffffff}, "milliseconds from 1 on"},
    {lease_ms, 15000, {integer, 100, 16#7fffffff}, "milliseconds from 100 on"}
]).

-spec parse(ChildOrOptions :: term()) -> {ok, config()} | {error, holt_error:cause()}.
parse(Given) ->
    try
        #{child := Spec} = Options = options(Given),
        {Id, Child} =
            case holt_child:parse(Spec, #{ids => unique, extra_keys => true}) of
                {ok, ItsId, Checked} -> {ItsId, Checked};
                {error, _} -> refuse({bad_option, child, Spec, "a child specification"})
            end,
        Key = holt_entity_key:encode(Id),
        _ = is_binary(Key) orelse refuse(element(2, Key)),
        Base = base_name(Id, Key),
        Config = (holt_validator:defaults(?OF_LEASES))#{
            id => Id,
            key => Key,
            child => Child,
            lease => holt_atom:derive("holt.", Base, ".lease.holder"),
            mode => holt_atom:derive("holt.", Base, ".singleton.mode"),
            outcome => holt_atom:derive("holt.", Base, ".singleton.outcome")
        },
        {ok, maps:merge(Config, mode(maps:remove(child, Options), Base, Config))}
    catch
        throw:{?MODULE, Cause} -> {error, Cause}
    end.

-spec options(term()) -> map().
options(#{child := _} = Options) ->
    Options;
options(Options) when is_list(Options) ->
    maps:merge(#{child => undefined}, ok(holt_options:merge(Options, #{})));
options(Spec) ->
    #{child => Spec}.

-spec base_name(term(), binary()) -> atom().
base_name(Id, _Key) when is_atom(Id) -> Id;
base_name(_Id, Key) -> binary_to_atom(binary:encode_hex(erlang:md5(Key))).

-spec mode(map(), atom(), map()) -> map().
mode(#{store := Store} = Options, Base, Config) ->
    _ = [
        refuse({bad_option, Key, Value, "left out when there is a store"})
     || {Key, Value} <- maps:to_list(maps:with(?OF_SUPERVISORS, Options))
    ],
    _ = ok(holt_validator:only([store, store_check, lease_ms, poll_ms | ?OF_MEMBERS], Options)),
    #{lease_ms := Ms, poll_ms := PollMs, store_check := Check} = maps:merge(Config, Options),
    _ = ok(holt_validator:check(store_check, Check, ?OF_LEASES)),
    _ = ok(holt_validator:check(poll_ms, PollMs, ?OF_LEASES)),
    _ = ok(holt_validator:check(lease_ms, Ms, ?OF_LEASES)),
    Name = holt_atom:derive("", Base, ".lease"),
    Registry = (maps:with(?OF_MEMBERS, Options))#{name => Name, keys => duplicate},
    Parsed = ok(holt_options:parse(Registry)),
    Context = #{use => lease, name => Name, kind => <<"$singleton">>, timeout => Ms div 3},
    Opened = ok(holt_entity_store:open(Store, Context)),
    OfLease = #{lease_ms => Ms, poll_ms => PollMs, store_check => Check},
    Other = holt_atom:derive("", Base, ".singleton"),
    maps:merge(OfLease#{options => Registry, store => Opened}, instances(Parsed, Other));
mode(#{store_check := _}, _Base, _Config) ->
    refuse({bad_option, store, undefined, "given with store_check"});
mode(Options, _Base, _Config) when is_map_key(lease_ms, Options); is_map_key(poll_ms, Options) ->
    refuse({bad_option, store, undefined, "given if lease_ms or poll_ms is"});
mode(Options, Base, #{id := Id, child := Child}) ->
    _ = ok(holt_validator:only(?OF_MEMBERS ++ ?OF_SUPERVISORS, Options)),
    Name = holt_atom:derive("", Base, ".singleton"),
    %% Each node starts the child from its own specification, which may hold funs.
    Standard = holt_extra_keys:remove(holt_child:to_spec(Child)),
    Spec = maps:merge(Standard, holt_extra_keys:read(Child)),
    Static = Spec#{id => Id, start := {?MODULE, start_child, [Id]}},
    Supervisor = holt_node_filter:with_default_deny(Options#{name => Name, children => [Static]}),
    Parsed = ok(holt_child_options:parse(Supervisor)),
    Other = holt_atom:derive("", Base, ".lease"),
    maps:merge(#{options => Supervisor, store => none}, instances(Parsed, Other)).

-spec instances(holt_options:config(), Other :: atom()) -> map().
instances(#{name := Name, members := Listed, node_filter := Filter}, Other) ->
    Members = holt_members:with_filter(Filter, holt_members:new({Name, node()}, Listed)),
    #{name => Name, other_name => Other, members => Members}.

-spec ok({ok, Result} | {error, holt_error:cause()}) -> Result.
ok({ok, Result}) -> Result;
ok({error, Cause}) -> refuse(Cause).

-spec refuse(holt_error:cause()) -> no_return().
refuse(Cause) ->
    throw({?MODULE, Cause}).

-spec start_link(config()) -> supervisor:startlink_ret().
start_link(#{id := Id, name := Name} = Config) ->
    Registered = holt_atom:derive("holt.", Name, ".sup"),
    Started = supervisor:start_link({local, Registered}, ?MODULE, Config),
    ok = holt_wait:wake(?MODULE, Id),
    Started.

%% @doc Returns the configuration of a singleton that runs on this node, or has just stopped.
-spec find(Id :: term()) -> config() | none.
find(Id) ->
    persistent_term:get({?MODULE, Id}, none).

-spec forget(Id :: term()) -> ok.
forget(Id) ->
    _ = persistent_term:erase({?MODULE, Id}),
    ok.

%% @doc Returns the configurations of all such singletons.
-spec all() -> [config()].
all() ->
    [Config || {{?MODULE, _Id}, Config} <- persistent_term:get()].

%% @doc Returns the topics of {@link holt_wait} that announce the singleton's start on this node,
%% and after that its child.
-spec topics(Id :: term()) -> [holt_wait:topic()].
topics(Id) ->
    case find(Id) of
        none -> [{?MODULE, Id}];
        #{store := none, name := Sup} -> [{?MODULE, Id}, holt_reservations:topic(Sup, Id)];
        #{name := Registry} -> [{?MODULE, Id}, holt_events:topic(Registry, holder)]
    end.

%% @private
-spec init(config()) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(#{id := Id, name := Name} = Config) ->
    ok = holt_singleton_sweeper:watch(Id, Name),
    ok = holt_child_instances:set_aside([Name]),
    ok = persistent_term:put({?MODULE, Id}, Config),
    {OfStore, Parts} = parts(Config),
    Ids = [Part || #{id := Part} <- Parts],
    First = [
        #{id => outcome, start => {holt_singleton_outcome, start_link, [Config]}},
        #{id => mode, start => {holt_singleton_mode, start_link, [Config, Ids]}}
    ],
    Last = #{id => greet, start => {holt_singleton_outcome, greet, [Config]}, restart => transient},
    Flags = #{strategy => rest_for_one, intensity => 5, period => 10},
    {ok, {Flags, First ++ OfStore ++ Parts ++ [Last]}}.

%% Returns the store's processes, and those that do not run while this node yields.
-spec parts(config()) -> {Specs, Specs} when Specs :: [supervisor:child_spec()].
parts(#{store := none, options := Options, outcome := Outcome} = Config) ->
    #{child := #{start := {_, _, Arguments}}} = Config,
    {[], [part({holt_supervisor, start_for_singleton, [Options, Outcome, Arguments]}, Config)]};
parts(#{store := Store, options := Options} = Config) ->
    Registry = part({holt_registry, start_link, [Options]}, Config),
    Lease = part({holt_singleton_lease, start_link, [Config]}, Config),
    case holt_options:is_hosting() of
        true -> {holt_entity_store:child_specs(Store), [Registry, Lease]};
        false -> {[], [Registry]}
    end.

-spec part({module(), atom(), [term()]}, config()) -> supervisor:child_spec().
part({Module, _, _} = Start, Config) ->
    Guarded = {holt_singleton_mode, start_part, [Config, Start]},
    #{id => Module, start => Guarded, type => supervisor, modules => [Module]}.

%% @private
%% The start function in the record of a singleton without a store.
-spec start_child(Id :: term()) -> term().
start_child(Id) ->
    Config = find(Id),
    ok = holt_singleton_outcome:starting(Config),
    case holt_singleton_outcome:has_finished(Config) of
        true -> ignore;
        false -> run(Config)
    end.

%% @doc Runs the start function of this node's specification.
-spec run(config()) -> term().
run(#{child := #{start := {Module, Function, Arguments}}}) ->
    apply(Module, Function, Arguments).
