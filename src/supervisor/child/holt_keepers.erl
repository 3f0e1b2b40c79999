%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tables of a supervisor on this node.
%%
%% ```
%%   holt.my_sup.children           id --> its keeper, and its process or what it does instead
%%   holt.my_sup.children.pids      the latest process of a child --> its id, keeper and function
%%   holt.my_sup.children.keepers   a keeper --> the id of its child
%%   holt.my_sup.children.settings  facts that all keepers share
%%   holt.my_sup.children.states    see holt_held_states
%%   holt.my_sup.children.reads     see holt_map_reads
%% '''
%%
%% The root of the instance owns them, so the keepers outlive a crash of the scheduler.  When the
%% root is killed the scheduler inherits them, and has time to stop the children.  Keepers write
%% here themselves: an id is entered once, which keeps two of them from starting the same child.
-module(holt_keepers).

-include("holt_lineage.hrl").

-export([new/1, bequeath/2, open/3, close/1, is_open/1, is_drained/1]).
-export([find/2, process/2, function/2, child_of/2, id_of/2, has_any/1, all/1]).
-export([starting/1, start_of/2, is_own_start/2, tree/1, spawned/1]).
-export([fact/2, facts/2, set_fact/3, swap_fact/4, forget_facts/2]).
%% For keepers
-export([enter/2, enter/4, appoint/3, runs/4, says/3, has/2, leave/2]).
%% Starts that take too long, and keepers that were killed
-export([hurry/3, hurry/4, expire/3, interrupt/3]).
-export([is_delegated/2, start_failed/2, start_phase/2, bury/3]).

%% How long a start function may go on once the processes that it has linked to are killed.
-define(INTERRUPT_MS, 1000).
%% How long a process may take to end whose parent was killed.
-define(ORPHAN_MS, 5000).

%% A table ends with its instance.
-define(OR_ELSE(Expression, Default),
    try
        Expression
    catch
        error:badarg -> Default
    end
).

-type doing() :: pid() | starting | hurried | ended.
-type row() :: {Id :: term(), Keeper :: pid(), doing(), Latest :: pid() | none}.
-type config() :: holt_children:config().

%% @doc Returns the tables, and creates missing ones for the calling process.  Access by identifier
%% saves the lock that access by name takes.
-spec new(Name :: atom()) ->
    #{table | pids | keepers | settings | states | reads => ets:tid()}.
new(Name) ->
    #{
        table => table(Name, ".children", [{write_concurrency, true}]),
        pids => table(Name, ".children.pids", [ordered_set]),
        keepers => table(Name, ".children.keepers", [{write_concurrency, true}]),
        settings => table(Name, ".children.settings", [{read_concurrency, true}]),
        states => table(Name, ".children.states", []),
        reads => table(Name, ".children.reads", [bag])
    }.

-spec table(atom(), string(), [atom() | tuple()]) -> ets:tid().
table(Name, Suffix, Options) ->
    Table = holt_atom:derive("holt.", Name, Suffix),
    case ets:whereis(Table) of
        undefined -> ets:whereis(ets:new(Table, [named_table, public | Options]));
        Existing -> Existing
    end.

-spec table(Name :: atom()) -> ets:tid().
table(Name) ->
    map_get(table, holt_children:config(Name)).

-spec bequeath(Name :: atom(), Heir :: pid()) -> ok.
bequeath(Name, Heir) ->
    Keys = [table, pids, keepers, settings, states, reads],
    Tables = maps:with(Keys, holt_children:config(Name)),
    maps:foreach(fun(_, Table) -> true = ets:setopts(Table, {heir, Heir, none}) end, Tables).

%% @doc Lets new children start under this scheduler.
-spec open(Name :: atom(), Scheduler :: pid(), Leader :: pid()) -> ok.
open(Name, Scheduler, Leader) ->
    ok = forget_facts(holt_children:config(Name), '_'),
    set_fact(holt_children:config(Name), open, {Scheduler, Leader}).

-spec close(Name :: atom()) -> ok.
close(Name) ->
    set_fact(holt_children:config(Name), open, none).

%% @doc Returns false from the moment at which the supervisor begins to stop.
-spec is_open(Name :: atom()) -> boolean().
is_open(Name) ->
    case holt_children:find_config(Name) of
        {ok, Config} -> fact(Config, open) =/= none;
        error -> false
    end.

%% @doc Returns whether the scheduler has seen that this member takes no children.
-spec is_drained(Name :: atom()) -> boolean().
is_drained(Name) ->
    fact(holt_children:config(Name), drained) =:= true.

%%--------------------------------------------------------------------
%% Facts.  One that is not known is `none'.

-spec fact(config(), Key :: term()) -> term().
fact(#{settings := Table}, Key) ->
    case ?OR_ELSE(ets:lookup(Table, Key), []) of
        [{_, Value}] -> Value;
        [] -> none
    end.

-spec facts(config(), Pattern :: term()) -> [{Key :: term(), term()}].
facts(#{settings := Table}, Pattern) ->
    ?OR_ELSE(ets:match_object(Table, {Pattern, '_'}), []).

-spec set_fact(config(), Key :: term(), term()) -> ok.
set_fact(#{settings := Table}, Key, Value) ->
    _ = ?OR_ELSE(ets:insert(Table, {Key, Value}), false),
    ok.

%% @doc Changes a fact, and returns true, if it has the expected value.
-spec swap_fact(config(), Key :: term(), Expected :: term(), term()) -> boolean().
swap_fact(#{settings := Table}, Key, Expected, Value) ->
    Swap = [{{Key, Expected}, [], [{const, {Key, Value}}]}],
    ?OR_ELSE(
        is_boolean(ets:insert_new(Table, {Key, none})) andalso
            ets:select_replace(Table, Swap) =:= 1,
        false
    ).

-spec forget_facts(config(), Pattern :: term()) -> ok.
forget_facts(#{settings := Table}, Pattern) ->
    _ = ?OR_ELSE(ets:match_delete(Table, {Pattern, '_'}), false),
    ok.

%%--------------------------------------------------------------------
%% Keepers

-spec find(Name :: atom(), Id :: term()) -> {ok, Keeper :: pid()} | error.
find(Name, Id) ->
    case rows(Name, Id) of
        [{_, Keeper, _, _}] -> {ok, Keeper};
        [] -> error
    end.

%% @doc Returns the process of a child, if it runs here.
-spec process(Name :: atom(), Id :: term()) -> [pid()].
process(Name, Id) ->
    [Pid || {_, _, Pid, _} <- rows(Name, Id), is_pid(Pid)].

%% @doc Returns the function that has started a child's process, if that runs here.
-spec function(config(), Id :: term()) -> holt_readiness:function_name() | none.
function(#{table := Table, pids := Pids}, Id) ->
    ?OR_ELSE(ets:lookup_element(Pids, ets:lookup_element(Table, Id, 3), 4), none).

-spec rows(atom(), term()) -> [row()].
rows(Name, Id) ->
    ?OR_ELSE(ets:lookup(table(Name), Id), []).

%% @doc Finds the child whose latest process this is.  The process may have crashed.
-spec child_of(Name :: atom(), pid()) -> {ok, Id :: term(), Keeper :: pid()} | error.
child_of(Name, Pid) ->
    case ?OR_ELSE(ets:lookup(map_get(pids, holt_children:config(Name)), Pid), []) of
        [{_, Id, Keeper, _}] -> {ok, Id, Keeper};
        [] -> error
    end.

%% @doc Returns the id of a keeper's child.
-spec id_of(config(), Keeper :: pid()) -> {ok, Id :: term()} | error.
id_of(#{keepers := Keepers}, Keeper) ->
    ?OR_ELSE({ok, ets:lookup_element(Keepers, Keeper, 2)}, error).

%% @doc Returns whether this instance is a supervisor with children on this node.
-spec has_any(Name :: atom()) -> boolean().
has_any(Name) ->
    not lists:member(?OR_ELSE(ets:info(table(Name), size), 0), [0, undefined]).

-spec all(Name :: atom()) -> [{Id :: term(), Keeper :: pid(), doing()}].
all(Name) ->
    [{Id, Keeper, Doing} || {Id, Keeper, Doing, _} <- ?OR_ELSE(ets:tab2list(table(Name)), [])].

%% @doc Returns the children whose start functions are running.
-spec starting(Name :: atom()) -> [{Id :: term(), Keeper :: pid()}].
starting(Name) ->
    [{Id, Keeper} || [Id, Keeper] <- ets:match(table(Name), {'$1', '$2', starting, '_'})].

%% @doc Returns the child whose start function this keeper is running.
-spec start_of(config(), Keeper :: pid()) -> {ok, Id :: term()} | error.
start_of(#{keepers := Keepers, table := Table}, Keeper) ->
    case ?OR_ELSE(ets:lookup(Table, ets:lookup_element(Keepers, Keeper, 2)), []) of
        [{Id, Keeper, starting, _}] -> {ok, Id};
        _ -> error
    end.

%% @doc Returns whether the caller is the start function of this child, or a process that this
%% function has spawned.  The keeper then waits for the caller, and answers no request.
-spec is_own_start(Name :: atom(), Id :: term()) -> boolean().
is_own_start(Name, Id) ->
    case rows(Name, Id) of
        [{_, Keeper, starting, _}] ->
            Keeper =:= self() orelse process_info(self(), parent) =:= {parent, Keeper};
        _ ->
            false
    end.

%% @doc Returns a local process and, if it is a supervisor, the processes below it.
-spec tree(pid()) -> [pid(), ...].
tree(Pid) ->
    case node(Pid) =:= node() andalso proc_lib:translate_initial_call(Pid) of
        {supervisor, _, _} -> [Pid | lists:flatmap(fun tree/1, spawned(Pid))];
        _ -> [Pid]
    end.

%% @doc Returns the processes that a local process has spawned and is linked to.
-spec spawned(pid()) -> [pid()].
spawned(Pid) ->
    [
        Link
     || {links, Links} <- [process_info(Pid, links)],
        Link <- Links,
        is_pid(Link) andalso node(Link) =:= node(),
        process_info(Link, parent) =:= {parent, Pid}
    ].

%% @doc Makes the calling process the keeper of a new child, and a process of this instance.
-spec enter(Name :: atom(), Id :: term()) ->
    ok | {busy, Keeper :: pid()} | {error, max_children | no_instance}.
enter(Name, Id) ->
    #{max_children := Max} = Config = holt_children:config(Name),
    Entered =
        case Max of
            infinity -> ?OR_ELSE(enter(Name, Id, self(), Max), down);
            _ -> holt_children:ask({Name, node()}, {enter, Id})
        end,
    %% The table came first: a scheduler that starts now finds the keeper there.
    case {Entered, Entered =:= true andalso fact(Config, open)} of
        {true, {Scheduler, Leader}} ->
            true = group_leader(Leader, self()),
            true = link(Scheduler),
            ok;
        {false, _} ->
            case find(Name, Id) of
                {ok, Keeper} -> {busy, Keeper};
                error -> enter(Name, Id)
            end;
        {full, _} ->
            {error, max_children};
        _ ->
            ok = leave(Name, Id),
            {error, no_instance}
    end.

%% @doc Enters a keeper if there are fewer than `Max'.  With a limit, only the scheduler does so.
-spec enter(Name :: atom(), Id :: term(), Keeper :: pid(), Max :: non_neg_integer() | infinity) ->
    boolean() | full.
enter(Name, Id, Keeper, Max) ->
    case Max =:= infinity orelse ets:info(table(Name), size) < Max of
        true -> insert(Name, {Id, Keeper, starting, none});
        false -> full
    end.

%% @doc Enters the keeper of a child that has run before, unless the child has one.
-spec appoint(Name :: atom(), Id :: term(), Keeper :: pid()) -> boolean().
appoint(Name, Id, Keeper) ->
    insert(Name, {Id, Keeper, ended, none}).

%% The index comes first, so that bury/3 finds the row of a keeper that is killed at any moment.
-spec insert(Name :: atom(), row()) -> boolean().
insert(Name, {Id, Keeper, _, _} = Row) ->
    #{table := Table, keepers := Keepers} = holt_children:config(Name),
    ok = holt_child_instances:include(Name, [keeping]),
    true = ets:insert(Keepers, {Keeper, Id}),
    case ets:insert_new(Table, Row) of
        true ->
            true;
        false ->
            true = ets:delete(Keepers, Keeper),
            false
    end.

-spec unindex(config(), Keeper :: pid()) -> ok.
unindex(#{keepers := Keepers, reads := Reads}, Keeper) ->
    _ = ?OR_ELSE(ets:delete(Keepers, Keeper) andalso ets:delete(Reads, Keeper), false),
    ok.

%% @doc Enters the new process of the calling keeper's child.  Returns the result of {@link has/2}.
-spec runs(config(), Id :: term(), pid(), holt_readiness:function_name()) -> boolean().
runs(#{table := Table, pids := Pids}, Id, Pid, Function) ->
    try
        [{_, Keeper, _, Latest}] = ets:lookup(Table, Id),
        Keeper =:= self() andalso
            (Latest =:= none orelse ets:delete(Pids, Latest)) andalso
            ets:update_element(Table, Id, [{3, Pid}, {4, Pid}]) andalso
            ets:insert(Pids, {Pid, Id, Keeper, Function})
    catch
        error:_NoTableOrRow -> false
    end.

%% @doc Notes that the calling keeper's child has no process.
-spec says(Name :: atom(), Id :: term(), starting | ended) -> ok.
says(Name, Id, Doing) ->
    %% Read first, so that it is not the table of the next root.
    Table = table(Name),
    _ = has(Name, Id) andalso ?OR_ELSE(ets:update_element(Table, Id, {3, Doing}), false),
    ok.

%% @doc Returns whether the calling process is the keeper of this child.
-spec has(Name :: atom(), Id :: term()) -> boolean().
has(Name, Id) ->
    ?OR_ELSE(ets:lookup_element(table(Name), Id, 2) =:= self(), false).

-spec leave(Name :: atom(), Id :: term()) -> ok.
leave(Name, Id) ->
    remove(holt_children:config(Name), Id, self()).

%% Another keeper may have the child by now, of this instance or the next.
-spec remove(config(), Id :: term(), Keeper :: pid()) -> ok.
remove(#{table := Table, pids := Pids} = Config, Id, Keeper) ->
    case ?OR_ELSE(ets:lookup(Table, Id), []) of
        [{_, Keeper, _, Latest} = Row] ->
            _ = ?OR_ELSE(ets:delete(Pids, Latest) andalso ets:delete_object(Table, Row), false),
            %% hurry/3 may have changed the row in between.
            remove(Config, Id, Keeper);
        _ ->
            unindex(Config, Keeper)
    end.

%%--------------------------------------------------------------------
%% Starts that take too long, and keepers that were killed

%% @doc Notes that the calling keeper's start has failed, and returns whether {@link hurry/3} has
%% interrupted it.  If so, waits for the processes of that start, since those below a supervisor may
%% yet save their state.  It then removes their names, so that this node's versions cover that.
-spec start_failed(Name :: atom(), Id :: term()) -> IsHurried :: boolean().
start_failed(Name, Id) ->
    IsHurried = lists:keymember(hurried, 3, rows(Name, Id)),
    ok = says(Name, Id, ended),
    receive
        {orphans, Pids} ->
            Deadline = holt_deadline:new(?ORPHAN_MS),
            _ = [await_end(Pid, holt_deadline:left(Deadline)) || Pid <- Pids],
            lists:foreach(fun holt_causal:release_names/1, Pids)
    after 0 -> ok
    end,
    IsHurried.

%% @doc Returns whether the start function runs.  `in_call': it waits for a server, such as a local
%% supervisor.
-spec start_phase(Name :: atom(), Id :: term()) -> in_call | starting | none.
start_phase(Name, Id) ->
    case [process_info(Pid, current_function) || {_, Pid, starting, _} <- rows(Name, Id)] of
        [{current_function, {gen, do_call, 4}}] -> in_call;
        [_] -> starting;
        [] -> none
    end.

%% @doc Interrupts the start of a child that is to be stopped, and returns whether it did.  A
%% named child, which may be starting under a local supervisor, has its `start_ms'.
-spec hurry(Name :: atom(), Id :: term(), Keeper :: pid()) -> boolean().
hurry(Name, Id, Keeper) ->
    hurry(Name, Id, Keeper, fun(_Pid) -> ok end).

%% @doc Does the same, and calls `Mark' with each process before it is killed.
-spec hurry(Name :: atom(), Id :: term(), Keeper :: pid(), Mark :: fun((pid()) -> ok)) -> boolean().
hurry(Name, Id, Keeper, Mark) ->
    case holt_children:config(Name) of
        #{names := #{start_ms := Ms}} when Ms =/= infinity -> false;
        _ -> interrupt(Name, Id, Keeper, Mark)
    end.

%% @doc Returns whether the start of a named child waits for a server, such as a local supervisor.
-spec is_delegated(Name :: atom(), Id :: term()) -> boolean().
is_delegated(Name, Id) ->
    map_get(names, holt_children:config(Name)) =/= none andalso start_phase(Name, Id) =:= in_call.

%% @doc Ends a start that is overdue.  A local supervisor completes the start in any case, so a
%% keeper that waits for one only loses the child, and lives on to stop the late process.
-spec expire(Name :: atom(), Id :: term(), Keeper :: pid()) -> term().
expire(Name, Id, Keeper) ->
    Rows = [Row || {_, Of, starting, _} = Row <- rows(Name, Id), Of =:= Keeper],
    case
        Rows =/= [] andalso is_delegated(Name, Id) andalso
            process_info(Keeper, [dictionary, messages])
    of
        [{_, Entries}, {_, Messages}] ->
            true = ets:delete_object(table(Name), hd(Rows)),
            IsEvicted = rows(Name, Id) =:= [],
            case IsEvicted of
                true -> ok = unindex(holt_children:config(Name), Keeper);
                false -> ok
            end,
            Callers = [From || {?STARTING, {_, _, {_, _} = From}} <- Entries, IsEvicted],
            _ = [gen_server:reply(From, {error, killed}) || From <- Callers],
            _ = [
                gen_server:reply(From, {error, not_found})
             || {'$gen_call', From, _} <- Messages, IsEvicted
            ],
            holt_children:notify(Name, {gone, Id});
        _ ->
            interrupt(Name, Id, Keeper)
    end.

%% @doc Kills the processes that the start function has linked to, or else the keeper.
-spec interrupt(Name :: atom(), Id :: term(), Keeper :: pid()) -> boolean().
interrupt(Name, Id, Keeper) ->
    interrupt(Name, Id, Keeper, fun(_Pid) -> ok end).

-spec interrupt(atom(), Id :: term(), Keeper :: pid(), Mark :: fun((pid()) -> ok)) -> boolean().
interrupt(Name, Id, Keeper, Mark) ->
    case rows(Name, Id) of
        [{_, Keeper, Doing, _}] when Doing =:= starting; Doing =:= hurried ->
            _ = ?OR_ELSE(ets:update_element(table(Name), Id, {3, hurried}), false),
            Scheduler = whereis(holt_children:process_name(Name)),
            Links = [Pid || {links, All} <- [process_info(Keeper, links)], Pid <- All, is_pid(Pid)],
            Begun = Links -- [Scheduler],
            Orphans = [Pid || Top <- Begun, node(Top) =:= node(), Pid <- tree(Top)],
            lists:foreach(Mark, Orphans),
            Keeper ! {orphans, Orphans},
            _ = [exit(Pid, kill) || Pid <- Begun ++ [Keeper || Begun =:= []]],
            _ = spawn(fun() ->
                timer:sleep(?INTERRUPT_MS),
                [exit(Keeper, kill) || {_, Of, hurried, _} <- rows(Name, Id), Of =:= Keeper]
            end),
            true;
        _ ->
            false
    end.

%% @doc Removes a keeper that was killed, once its child has ended too, and then calls `Then'.
-spec bury(Name :: atom(), Keeper :: pid(), Then :: fun(() -> ok)) -> ok.
bury(Name, Keeper, Then) ->
    _ = spawn(fun() ->
        case ?OR_ELSE(ets:lookup(map_get(keepers, holt_children:config(Name)), Keeper), []) of
            [{_, Id}] -> ok = bury_child(Name, Id, Keeper);
            [] -> ok
        end,
        Then()
    end),
    ok.

-spec bury_child(Name :: atom(), Id :: term(), Keeper :: pid()) -> ok.
bury_child(Name, Id, Keeper) ->
    case rows(Name, Id) of
        [{_, Keeper, Child, _}] when is_pid(Child) -> true = await_end(Child, ?ORPHAN_MS);
        _ -> true
    end,
    ok = remove(holt_children:config(Name), Id, Keeper),
    holt_children:notify(Name, {gone, Id}).

-spec await_end(pid(), timeout()) -> true.
await_end(Pid, Ms) ->
    await_end(Pid, monitor(process, Pid), Ms).

-spec await_end(pid(), reference(), timeout()) -> true.
await_end(Pid, Monitor, Ms) ->
    receive
        {'DOWN', Monitor, process, Pid, _} -> true
    after Ms -> exit(Pid, kill) andalso await_end(Pid, Monitor, infinity)
    end.
