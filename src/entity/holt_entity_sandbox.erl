%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives each test its own entities, for a type with the option `sandbox'.
%%
%% The id that a test uses is wrapped with the test's process, the owner.  So the entity has a name
%% and a row of its own: two tests that inserted one key would wait for each other's transaction.
%% The wrapper also names this run of the VM, in which the same pids come again.
-module(holt_entity_sandbox).

-export([prepare/1, scope/2, id/1, allow/2]).
-export([store/2, enter/1, is_closed/1, key_prefix/1]).

-define(TAG, '$holt_sandbox').

%% @doc Names this run, before the first id is wrapped.
-spec prepare(holt_entity_config:config()) -> ok.
prepare(#{sandbox := IsSandbox}) ->
    case IsSandbox andalso persistent_term:get(?MODULE, none) of
        none -> persistent_term:put(?MODULE, os:system_time(microsecond));
        _NamedOrNotNeeded -> ok
    end.

%% @doc Returns what an id stands for in the calling process.
-spec scope(holt_entity_config:config() | holt_nif:invalid(), Id :: term()) -> term().
scope(#{sandbox := true}, Id) ->
    {?TAG, persistent_term:get(?MODULE), term_to_binary(owner_of_caller()), Id};
scope(_Config, Id) ->
    Id.

%% The test is the last of the callers, unless it has allowed one of them.
-spec owner_of_caller() -> pid().
owner_of_caller() ->
    case get('$callers') of
        [_ | _] = Callers -> owner_among([self() | Callers]);
        _ -> owner_among([self()])
    end.

-spec owner_among([pid(), ...]) -> pid().
owner_among([Pid | Callers]) ->
    Owner = holt_node_facts:get({?MODULE, Pid}),
    case is_pid(Owner) andalso is_alive(Owner) of
        true -> Owner;
        false when Callers =:= [] -> Pid;
        false -> owner_among(Callers)
    end.

%% @doc Returns an id as the user knows it.
-spec id(Id :: term()) -> term().
id({?TAG, _Run, _Owner, Id}) -> Id;
id(Id) -> Id.

%% @doc Lets a process use the entities of an owner, until that exits.
-spec allow(Owner :: pid(), pid()) -> ok.
allow(Given, Pid) ->
    Owner = owner_among([Given]),
    ok = holt_node_facts:put({?MODULE, Pid}, Owner),
    _ = spawn(fun() -> forget_after_exit(Owner, Pid) end),
    ok.

-spec forget_after_exit(Owner :: pid(), pid()) -> ok.
forget_after_exit(Owner, Pid) ->
    Monitor = monitor(process, Owner),
    receive
        {'DOWN', Monitor, process, _, _} -> holt_node_facts:forget({?MODULE, Pid}, Owner)
    end.

%% @doc Returns the store as an entity uses it.
-spec store(Id :: term(), holt_entity_store:store()) -> holt_entity_store:store().
store(Id, Store) ->
    holt_entity_store:with_owner(owner(Id), Store).

-spec owner(Id :: term()) -> pid() | none.
owner({?TAG, _Run, Owner, _Id}) -> binary_to_term(Owner);
owner(_Id) -> none.

%% @doc Makes the calling process one of the owner's, as Ecto's sandbox and Mox see it.  It gets
%% `{holt_entity_sandbox, _, process, _, _}' when the owner exits.
-spec enter(Id :: term()) -> ok.
enter(Id) ->
    case owner(Id) of
        none ->
            ok;
        Owner ->
            _ = put('$callers', [Owner]),
            _ = monitor(process, Owner, [{tag, ?MODULE}]),
            ok
    end.

%% @doc Returns whether an id belongs to a test that has ended.
-spec is_closed(Id :: term()) -> boolean().
is_closed(Id) ->
    case owner(Id) of
        none -> false;
        Owner -> not is_alive(Owner)
    end.

-spec is_alive(pid()) -> boolean().
is_alive(Pid) ->
    node(Pid) =/= node() orelse is_process_alive(Pid).

%% @doc Returns the bytes with which the keys of the calling process's entities begin.
-spec key_prefix(holt_entity_config:config()) -> binary().
key_prefix(Config) ->
    Key = holt_entity_key:encode(scope(Config, [])),
    binary:part(Key, 0, byte_size(Key) - byte_size(holt_entity_key:encode([]))).
