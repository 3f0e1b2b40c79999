%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Who keeps which child on this node: the tables of a supervisor.
%%
%% ```
%%   holt.my_sup.children           id --> its keeper, and its process or what it does instead
%%   holt.my_sup.children.pids      the latest process of a child --> its id and its keeper
%%   holt.my_sup.children.settings  what a keeper has to know when it begins
%% '''
%%
%% They belong to the root process of the instance, so that the keepers go on when the process that
%% sees to them has crashed ({@link holt_children}); when the root is killed that one inherits them,
%% and has time to end the children.
%%
%% Keepers write here by themselves.  That an id is entered once is all that keeps two of them from
%% starting the same child.
-module(holt_keepers).

%% The tables
-export([new/1, bequeath/2, open/4, close/1]).
%% Asking
-export([find/2, child_of/2, has_any/1, all/1, of_keeper/2, new_id/1]).
%% What is known of this member
-export([is_ready/1, set_ready/1, has_quorum/1, set_quorum/2]).
%% For keepers
-export([enter/2, enter/4, appoint/3, runs/3, says/3, has/2, leave/2, leave/3]).
%% Ending
-export([hurry/3, interrupt/3, is_hurried/2]).

-export_type([doing/0]).

%% How long a start function may go on once the processes that it has linked to are killed.
-define(INTERRUPT_MS, 1000).

%% What is there instead of a process.
-type doing() :: pid() | starting | hurried | ended.
-type row() :: {Id :: term(), Keeper :: pid(), doing(), Latest :: pid() | none}.
-type settings() ::
    {settings, Process :: pid(), Leader :: pid(), holt_nif:actor(), IsReady :: boolean(),
        HasQuorum :: boolean()}.

%%--------------------------------------------------------------------
%% The tables

%% @doc Returns the tables, and creates missing ones for the calling process.  Access by identifier
%% saves the lock that access by name takes.
-spec new(Name :: atom()) -> #{table := ets:tid(), pids := ets:tid(), settings := ets:tid()}.
new(Name) ->
    #{
        table => table(Name, ".children", [{write_concurrency, true}]),
        pids => table(Name, ".children.pids", [ordered_set]),
        settings => table(Name, ".children.settings", [{read_concurrency, true}])
    }.

-spec table(atom(), string(), [atom() | tuple()]) -> ets:tid().
table(Name, Suffix, Options) ->
    Table = holt_atom:derive("holt.", Name, Suffix),
    case ets:whereis(Table) of
        undefined -> ets:whereis(ets:new(Table, [named_table, public | Options]));
        Existing -> Existing
    end.

%% @doc Have this process inherit them.
-spec bequeath(Name :: atom(), pid()) -> ok.
bequeath(Name, Heir) ->
    lists:foreach(fun(Table) -> true = ets:setopts(Table, {heir, Heir, none}) end, tables(Name)).

%% @doc The calling process sees to the children from now on.
-spec open(Name :: atom(), Process :: pid(), Leader :: pid(), holt_nif:actor()) -> ok.
open(Name, Process, Leader, Actor) ->
    [_, _, Settings] = tables(Name),
    true = ets:insert(Settings, {settings, Process, Leader, Actor, false, true}),
    ok.

%% @doc No child is started here any more.
-spec close(Name :: atom()) -> ok.
close(Name) ->
    [_, _, Settings] = tables(Name),
    true = ets:delete(Settings, settings),
    ok.

-spec tables(atom()) -> [ets:tid()].
tables(Name) ->
    #{table := Table, pids := Pids, settings := Settings} = holt_children:config(Name),
    [Table, Pids, Settings].

%%--------------------------------------------------------------------
%% Asking

%% @doc Who keeps this child?
-spec find(Name :: atom(), Id :: term()) -> {ok, Keeper :: pid()} | error.
find(Name, Id) ->
    case rows(Name, Id) of
        [{_, Keeper, _, _}] -> {ok, Keeper};
        [] -> error
    end.

%% A table ends with its instance.
-spec rows(atom(), term()) -> [row()].
rows(Name, Id) ->
    #{table := Table} = holt_children:config(Name),
    try
        ets:lookup(Table, Id)
    catch
        error:badarg -> []
    end.

%% @doc Finds the child whose latest process this is.  The process may have crashed.
-spec child_of(Name :: atom(), pid()) -> {ok, Id :: term(), Keeper :: pid()} | error.
child_of(Name, Pid) ->
    try ets:lookup(maps:get(pids, holt_children:config(Name)), Pid) of
        [{_, Id, Keeper}] -> {ok, Id, Keeper};
        [] -> error
    catch
        error:badarg -> error
    end.

%% @doc Returns whether this instance is a supervisor with children on this node.
-spec has_any(Name :: atom()) -> boolean().
has_any(Name) ->
    case holt_children:find_config(Name) of
        {ok, #{table := Table}} -> not lists:member(ets:info(Table, size), [0, undefined]);
        error -> false
    end.

%% @doc All of them.
-spec all(Name :: atom()) -> [{Id :: term(), Keeper :: pid(), doing()}].
all(Name) ->
    of_keeper(Name, '_').

%% @doc The child of this keeper, as far as it is still there.
-spec of_keeper(Name :: atom(), Keeper :: pid() | '_') -> [{Id :: term(), pid(), doing()}].
of_keeper(Name, Keeper) ->
    #{table := Table} = holt_children:config(Name),
    [{Id, Of, Doing} || {Id, Of, Doing, _} <- ets:match_object(Table, {'_', Keeper, '_', '_'})].

%% @doc Has this member met the others, as far as they are there?
-spec is_ready(holt_children:config()) -> boolean().
is_ready(#{settings := Settings}) ->
    try
        ets:lookup_element(Settings, settings, 5)
    catch
        error:badarg -> false
    end.

-spec settings(holt_children:config()) -> [settings()].
settings(#{settings := Settings}) ->
    try
        ets:lookup(Settings, settings)
    catch
        error:badarg -> []
    end.

-spec set_ready(Name :: atom()) -> ok.
set_ready(Name) ->
    #{settings := Settings} = holt_children:config(Name),
    change(fun() -> ets:update_element(Settings, settings, {5, true}) end).

%% @doc Has the user's module said that enough members are there?  Until it is asked they are.
-spec has_quorum(Name :: atom()) -> boolean().
has_quorum(Name) ->
    case settings(holt_children:config(Name)) of
        [{_, _, _, _, _, HasQuorum}] -> HasQuorum;
        [] -> true
    end.

-spec set_quorum(Name :: atom(), boolean()) -> ok.
set_quorum(Name, HasQuorum) ->
    #{settings := Settings} = holt_children:config(Name),
    change(fun() -> ets:update_element(Settings, settings, {6, HasQuorum}) end).

%% @doc An id that nobody else has, for a child that has none of its own.
-spec new_id(Name :: atom()) -> {ok, binary()} | error.
new_id(Name) ->
    case settings(holt_children:config(Name)) of
        [{_, _, _, Actor, _, _}] -> {ok, <<Actor:64, (erlang:unique_integer([positive])):64>>};
        [] -> error
    end.

%%--------------------------------------------------------------------
%% For keepers

%% @doc The calling process is going to keep this child, and becomes one of this instance.
-spec enter(Name :: atom(), Id :: term()) ->
    ok | {busy, Keeper :: pid()} | {error, max_children | no_instance}.
enter(Name, Id) ->
    #{table := Table, max_children := Max} = Config = holt_children:config(Name),
    try
        case Max of
            infinity -> ets:insert_new(Table, {Id, self(), starting, none});
            _ -> holt_children:enter(Name, Id)
        end
    of
        true -> settle_in(Name, Id, settings(Config));
        false -> busy(Name, Id, find(Name, Id));
        full -> {error, max_children}
    catch
        error:badarg -> {error, no_instance}
    end.

%% @doc The same for a keeper, of which there are at most so many.  One process does it, so that
%% none comes between counting and entering.
-spec enter(Name :: atom(), Id :: term(), Keeper :: pid(), Max :: non_neg_integer()) ->
    boolean() | full.
enter(Name, Id, Keeper, Max) ->
    #{table := Table} = holt_children:config(Name),
    case ets:info(Table, size) < Max of
        true -> ets:insert_new(Table, {Id, Keeper, starting, none});
        false -> full
    end.

%% @doc This keeper has a child that has run before, however many there are; unless another one has.
-spec appoint(Name :: atom(), Id :: term(), Keeper :: pid()) -> boolean().
appoint(Name, Id, Keeper) ->
    #{table := Table} = holt_children:config(Name),
    ets:insert_new(Table, {Id, Keeper, ended, none}).

-spec busy(atom(), term(), {ok, pid()} | error) ->
    ok | {busy, pid()} | {error, max_children | no_instance}.
busy(_Name, _Id, {ok, Keeper}) -> {busy, Keeper};
%% It has just left.
busy(Name, Id, error) -> enter(Name, Id).

%% It was spawned by whoever wanted a child.  The table came first: if the process is another one by
%% now, it finds us there.
-spec settle_in(atom(), term(), [settings()]) -> ok | {error, no_instance}.
settle_in(_Name, _Id, [{settings, Process, Leader, _, _, _}]) ->
    true = group_leader(Leader, self()),
    true = link(Process),
    ok;
settle_in(Name, Id, []) ->
    ok = leave(Name, Id),
    {error, no_instance}.

%% @doc Enters the new process of the calling keeper's child.  Returns the result of {@link has/2}.
-spec runs(holt_children:config(), Id :: term(), pid()) -> boolean().
runs(#{table := Table, pids := Pids}, Id, Pid) ->
    try
        [{_, Keeper, _, Latest}] = ets:lookup(Table, Id),
        Keeper =:= self() andalso
            (Latest =:= none orelse ets:delete(Pids, Latest)) andalso
            ets:update_element(Table, Id, [{3, Pid}, {4, Pid}]) andalso
            ets:insert(Pids, {Pid, Id, Keeper})
    catch
        error:_NoTableOrRow -> false
    end.

%% @doc Notes that the calling keeper's child has no process.
-spec says(Name :: atom(), Id :: term(), starting | ended) -> ok.
says(Name, Id, Doing) ->
    #{table := Table} = holt_children:config(Name),
    change(fun() ->
        ets:lookup_element(Table, Id, 2) =:= self() andalso
            ets:update_element(Table, Id, {3, Doing})
    end).

%% @doc Does the calling process keep this child, as far as the instance knows?
-spec has(Name :: atom(), Id :: term()) -> boolean().
has(Name, Id) ->
    #{table := Table} = holt_children:config(Name),
    try
        ets:lookup_element(Table, Id, 2) =:= self()
    catch
        error:badarg -> false
    end.

%% @doc The calling process does not keep it any more.
-spec leave(Name :: atom(), Id :: term()) -> ok.
leave(Name, Id) ->
    leave(Name, Id, self()).

%% @doc Nor does this one.  Another one may by now, of this instance or the next.
-spec leave(Name :: atom(), Id :: term(), Keeper :: pid()) -> ok.
leave(Name, Id, Keeper) ->
    #{table := Table, pids := Pids} = holt_children:config(Name),
    case rows(Name, Id) of
        [{_, Keeper, _, Latest} = Row] ->
            ok = change(fun() -> ets:delete(Pids, Latest) end),
            ok = change(fun() -> ets:delete_object(Table, Row) end),
            %% hurry/3 may have changed the row in between.
            leave(Name, Id, Keeper);
        _ ->
            ok
    end.

%% Of an instance that has ended there is nothing to change.
-spec change(fun(() -> boolean())) -> ok.
change(Fun) ->
    try
        _ = Fun(),
        ok
    catch
        error:badarg -> ok
    end.

%%--------------------------------------------------------------------
%% Ending

%% @doc Returns whether {@link hurry/3} has interrupted the current start of this child.
-spec is_hurried(Name :: atom(), Id :: term()) -> boolean().
is_hurried(Name, Id) ->
    lists:keymember(hurried, 3, rows(Name, Id)).

%% @doc Interrupts the start of a child that is to be stopped, and returns whether it did.  A named
%% child may be starting under a local supervisor, which would complete the start and leave a
%% process without a keeper; so only `start_ms' interrupts it.
-spec hurry(Name :: atom(), Id :: term(), Keeper :: pid()) -> boolean().
hurry(Name, Id, Keeper) ->
    case holt_children:config(Name) of
        #{names := #{start_ms := Ms}} when Ms =/= infinity -> false;
        _ -> interrupt(Name, Id, Keeper)
    end.

%% @doc Ends a start function that is still running, and returns whether there was one.
-spec interrupt(Name :: atom(), Id :: term(), Keeper :: pid()) -> boolean().
interrupt(Name, Id, Keeper) ->
    case rows(Name, Id) of
        [{_, Keeper, Doing, _}] when Doing =:= starting; Doing =:= hurried ->
            #{table := Table} = holt_children:config(Name),
            ok = change(fun() -> ets:update_element(Table, Id, {3, hurried}) end),
            Process = whereis(holt_children:process_name(Name)),
            Begun =
                case process_info(Keeper, links) of
                    {links, Links} -> [Pid || Pid <- Links, is_pid(Pid), Pid =/= Process];
                    undefined -> []
                end,
            %% Nobody yet: the function that is to start it hangs.
            Ended =
                case Begun of
                    [] -> [Keeper];
                    _ -> Begun
                end,
            lists:foreach(fun(Pid) -> exit(Pid, kill) end, Ended),
            _ = spawn(fun() ->
                timer:sleep(?INTERRUPT_MS),
                [exit(Keeper, kill) || {_, Of, hurried, _} <- rows(Name, Id), Of =:= Keeper]
            end),
            true;
        _ ->
            false
    end.
