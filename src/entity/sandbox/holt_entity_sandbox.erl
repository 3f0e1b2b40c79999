%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives each test its own entities, for a type with the option `sandbox'.
%%
%% The id that a test uses is wrapped with the test's process, the owner.  So the entity has a name
%% and a row of its own: two tests that inserted one key would wait for each other's transaction.
%% The wrapper also names this run of the VM, in which the same pids come again.  Outside a
%% sandbox, such rows are neither listed nor woken ({@link holt_entity_key:is_of_sandbox/1}).
-module(holt_entity_sandbox).

-export([prepare/1, scope/2, id/1, owner/1, owner_of_caller/1, callers/0, allow/2]).
-export([store/2, enter/1, is_closed/1, key_prefix/1, owner_of_caller/0]).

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
    Owner = owner_among(callers()),
    _ = Owner =:= self() andalso put(?MODULE, hooked) =:= undefined andalso hook_into_exunit(),
    {?TAG, persistent_term:get(?MODULE), term_to_binary(Owner), Id};
scope(_Config, Id) ->
    Id.

%% ExUnit runs these callbacks in reverse order, so the entities are gone before the test's set-up
%% takes the connection back.  It refuses a process that is no test.
-spec hook_into_exunit() -> ok.
hook_into_exunit() ->
    Owner = self(),
    ExUnit = 'Elixir.ExUnit.Callbacks',
    AwaitExits = fun() -> holt_sandbox_work:await_exits(Owner) end,
    try whereis('Elixir.ExUnit.Server') =/= undefined andalso ExUnit:on_exit(AwaitExits) of
        _ -> ok
    catch
        _:_ -> ok
    end.

%% @doc Returns the test whose entities the calling process uses.
-spec owner_of_caller(holt_entity_config:config()) -> pid() | none.
owner_of_caller(Config) ->
    owner(scope(Config, any)).

%% @doc Like {@link owner_of_caller/1}, for whichever types have a sandbox on this node.
-spec owner_of_caller() -> pid() | none.
owner_of_caller() ->
    case persistent_term:get(?MODULE, none) of
        none -> none;
        _Run -> owner_among(callers())
    end.

%% @doc Returns the calling process, and those that it works for.
-spec callers() -> [pid(), ...].
callers() ->
    case get('$callers') of
        [_ | _] = Callers -> [self() | Callers];
        _ -> [self()]
    end.

%% The test is the last of the callers, unless it has allowed one of them.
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

%% @doc Returns the test that an id belongs to.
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
            holt_sandbox_work:note(Id, {entity, self()})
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
