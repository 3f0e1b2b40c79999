%% SPDX-License-Identifier: Apache-2.0
%% @doc A user's application: a map, a registry and a dynamic supervisor whose children name
%% themselves. Runs on the nodes that {@link holt_ct_deploy} drives.
%%
%% A child is described by its name, `{Registry, Kind, Number}'. The kinds:
%%
%% ```
%%   ignore           permanent; start_link returns ignore when the name is taken
%%   error            permanent; returns {error, {already_started, Pid}}
%%   transient        like ignore, with that restart type
%%   temporary        likewise
%%   in_init          permanent; calls holt_registry:register/3 in init/1
%%   poller           permanent; crashes while the database is down
%%   {saving, Kind}   traps exits, saves its state to the map in terminate/2, takes it in init/1
%%   supervisor       a named supervisor
%%   {nested, Kind}   an unnamed supervisor with one named child
%% '''
-module(holt_ct_shop).

-export([tree/1, spec/1, add/1, via/1, call/2, set_database/1, running/0, view/1]).
-export([start_link/1, start_link/2, init/1]).
-export([handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-record(state, {key, value, unsaved = false}).

%% @doc Returns the supervision tree. All options are the defaults unless given.
tree(Options) ->
    Registries = [#{name => shop_names} | maps:get(registries, Options, [])],
    Sup = maps:merge(#{name => shop_workers, ids => generated}, maps:get(supervisor, Options, #{})),
    [holt_crdt:child_spec(#{name => shop_saved})] ++
        lists:map(fun holt_registry:child_spec/1, Registries) ++ [holt_supervisor:child_spec(Sup)].

spec({_, {nested, _}, _} = Key) ->
    #{id => Key, start => {supervisor, start_link, [?MODULE, {parent, Key}]}, type => supervisor};
spec({_, supervisor, _} = Key) ->
    (plain_spec(Key))#{type => supervisor};
spec(Key) ->
    plain_spec(Key).

plain_spec(Key) ->
    #{id => Key, start => {?MODULE, start_link, [Key]}, restart => restart(kind(Key))}.

restart(Kind) when Kind =:= transient; Kind =:= temporary -> Kind;
restart(_) -> permanent.

kind({_, {_, Kind}, _}) -> Kind;
kind({_, Kind, _}) -> Kind.

add(Key) ->
    holt_supervisor:start_child(shop_workers, spec(Key)).

via({Registry, _, _} = Key) ->
    {via, holt_registry, {Registry, Key}}.

call(Key, Request) ->
    gen_server:call(via(Key), Request, 30000).

set_database(UpOrDown) ->
    persistent_term:put(?MODULE, UpOrDown).

%% @doc Lists the children that run on this node, without asking holt.
running() ->
    [
        {Key, Pid}
     || Pid <- processes(),
        {dictionary, Dictionary} <- [process_info(Pid, dictionary)],
        {?MODULE, Key} <- Dictionary
    ].

%% @doc Returns what holt reports on this node: the holder of each name, and the child counts.
view(Keys) ->
    Holders = [{Key, holt_registry:whereis_name({element(1, Key), Key})} || Key <- Keys],
    {maps:from_list(Holders), holt_supervisor:count_children(shop_workers)}.

%%--------------------------------------------------------------------
%% The children

start_link(Key, _Argument) ->
    start_link(Key).

start_link(Key) ->
    case kind(Key) of
        error -> gen_server:start_link(via(Key), ?MODULE, Key, []);
        in_init -> gen_server:start_link(?MODULE, {register, Key}, []);
        supervisor -> ignore_taken(supervisor:start_link(via(Key), ?MODULE, Key));
        _ -> ignore_taken(gen_server:start_link(via(Key), ?MODULE, Key, []))
    end.

ignore_taken({error, {already_started, _}}) -> ignore;
ignore_taken(Other) -> Other.

init({parent, Key}) ->
    {ok, {#{intensity => 3, period => 5}, [plain_spec(Key)]}};
init({register, {Registry, _, _} = Key}) ->
    case holt_registry:register(Registry, Key, nil) of
        {ok, _} -> init(Key);
        {error, {already_registered, _}} -> ignore
    end;
init({_, Kind, _} = Key) ->
    put(?MODULE, Key),
    case Kind of
        supervisor -> {ok, {#{}, []}};
        poller -> {ok, #state{key = Key}, 0};
        {saving, _} -> {ok, restore(Key)};
        _ -> {ok, #state{key = Key}}
    end.

restore(Key) ->
    process_flag(trap_exit, true),
    case holt_crdt:get(shop_saved, Key, {checkpoint, undefined}) of
        {checkpoint, Value} ->
            #state{key = Key, value = Value};
        {handoff, Value} ->
            ok = holt_crdt:delete(shop_saved, Key),
            #state{key = Key, value = Value, unsaved = true}
    end.

handle_call(get, _From, State) ->
    {reply, State#state.value, State};
handle_call({set, Value}, _From, State) ->
    {reply, ok, State#state{value = Value, unsaved = true}};
handle_call({checkpoint, Value}, _From, #state{key = Key} = State) ->
    ok = holt_crdt:put(shop_saved, Key, {checkpoint, Value}),
    {reply, ok, State#state{value = Value, unsaved = false}};
handle_call({holt, begin_handoff}, _From, State) ->
    {reply, {resume, State#state.value}, State};
handle_call(finish, _From, State) ->
    {stop, normal, ok, State}.

handle_cast({holt, end_handoff, Value}, State) ->
    {noreply, State#state{value = Value}};
handle_cast({holt, resolve_conflict, Other}, #state{value = Value} = State) ->
    {noreply, State#state{value = Value ++ Other}}.

handle_info(timeout, State) ->
    case persistent_term:get(?MODULE, up) of
        up -> {noreply, State, 100};
        down -> {stop, no_database, State}
    end;
handle_info({holt, die}, State) ->
    {stop, shutdown, State};
%% The usual answer to a name conflict in code written for Horde.
handle_info({'EXIT', _, _}, State) ->
    {stop, normal, State}.

terminate(_Reason, #state{key = Key, value = Value, unsaved = true}) ->
    holt_crdt:put(shop_saved, Key, {handoff, Value});
terminate(_Reason, _State) ->
    ok.
