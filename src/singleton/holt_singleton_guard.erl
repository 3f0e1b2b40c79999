%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a singleton's child under one lease, and exits only when its whole tree is dead.
%%
%% ```
%%   holt_singleton_lease --> guard --> holt_singleton_parent --> the child --> its processes
%% '''
%%
%% The guard runs no code of the user's, so it can kill a tree that is still starting.  It sends
%% `{started, Guard, Child}' and `{quiet, Guard}' to the lease process, and exits with the reason of
%% {@link holt_singleton_parent}, or with `killed'.
-module(holt_singleton_guard).

-include_lib("kernel/include/logger.hrl").

-export([start_link/2, quiesce/2, stop/1, kill/1]).
-export([init/3]).

%% How long the orphans of a child whose `shutdown' is `infinity' may take to exit.  The supervisor
%% that knew their own limits is gone, so they get the default of a worker.
-define(ORPHAN_MS, 5000).
-define(CHECK_MS, 5).

-record(guard, {
    config :: holt_singleton_sup:config(),
    lease :: pid(),
    parent :: pid(),
    %% Empty until the start function has returned.
    child = [] :: [pid()],
    tree :: holt_singleton_tree:tree()
}).

-spec start_link(holt_singleton_sup:config(), holt_store:token()) -> pid().
start_link(Config, Token) ->
    spawn_link(?MODULE, init, [self(), Config, Token]).

%% @doc Holds back new requests to the child.  `{quiet, Guard}' follows the last open one.
%% While the child only waits to reply, casts reach it until the deadline.
-spec quiesce(Guard :: pid(), CastsUntil :: holt_deadline:deadline()) -> ok.
quiesce(Guard, CastsUntil) ->
    order(Guard, {quiesce, CastsUntil}).

%% @doc Asks the child to stop.
-spec stop(Guard :: pid()) -> ok.
stop(Guard) ->
    order(Guard, stop).

%% @doc Has the tree killed, and does not wait for that.
-spec kill(Guard :: pid()) -> ok.
kill(Guard) ->
    order(Guard, kill).

-spec order(Guard :: pid(), {quiesce, holt_deadline:deadline()} | stop | kill) -> ok.
order(Guard, Order) ->
    Guard ! {self(), Order},
    ok.

%% @private
-spec init(Lease :: pid(), holt_singleton_sup:config(), holt_store:token()) -> no_return().
init(Lease, Config, Token) ->
    _ = process_flag(trap_exit, true),
    Parent = holt_singleton_parent:start_link(Config, Token),
    Tree = holt_singleton_tree:add([Parent], holt_singleton_tree:new()),
    exit(run(#guard{config = Config, lease = Lease, parent = Parent, tree = Tree})).

-spec run(#guard{}) -> Reason :: term().
run(#guard{lease = Lease, parent = Parent, child = Child} = Guard) ->
    receive
        {started, Parent, Pid} ->
            Noted = note([Pid], Guard#guard{child = [Pid]}),
            Lease ! {started, self(), Pid},
            run(Noted);
        {quiet, Parent} ->
            Lease ! {quiet, self()},
            run(Guard);
        {Lease, {quiesce, _} = Order} ->
            Parent ! {self(), Order},
            run(Guard);
        {Lease, stop} ->
            %% The links that show the tree are lost as it stops.
            Noted = note(Child, Guard),
            Parent ! {self(), stop},
            run(Noted);
        {Lease, kill} ->
            ok = kill_tree([], Guard),
            killed;
        {'EXIT', Lease, _} ->
            ok = kill_tree([], Guard),
            killed;
        {'EXIT', Parent, Reason} ->
            ok = holt_singleton_tree:stop_survivors(Guard#guard.tree),
            ok = await_orphans(holt_deadline:new(orphan_ms(Guard)), Guard),
            Reason;
        _Other ->
            run(Guard)
    end.

-spec orphan_ms(#guard{}) -> non_neg_integer().
orphan_ms(#guard{config = #{child := #{shutdown := infinity}}}) -> ?ORPHAN_MS;
orphan_ms(#guard{config = #{child := #{shutdown := brutal_kill}}}) -> 0;
orphan_ms(#guard{config = #{child := #{shutdown := Ms}}}) -> Ms.

%% An orphan that exits may leave orphans of its own, so the search is repeated.  The child is among
%% them if its parent was killed.
-spec await_orphans(holt_deadline:deadline(), #guard{}) -> ok.
await_orphans(Deadline, #guard{tree = Tree} = Guard) ->
    case holt_singleton_tree:orphans(Tree) of
        [] ->
            ok;
        Orphans ->
            Noted = note(Orphans, Guard),
            case await_each(Orphans, Deadline, Noted) of
                [] -> await_orphans(Deadline, Noted);
                Left -> kill_orphans(Left, Noted)
            end
    end.

%% Returns the orphans that are left when the time is up.  A monitor would not do: a busy server
%% that was started without a link counts as an orphan until it is idle.
-spec await_each([pid()], holt_deadline:deadline(), #guard{}) -> [pid()].
await_each(Orphans, Deadline, #guard{lease = Lease, tree = Tree} = Guard) ->
    Left = lists:dropwhile(fun(Pid) -> not holt_singleton_tree:is_orphan(Pid, Tree) end, Orphans),
    case Left =:= [] orelse holt_deadline:left(Deadline) =:= 0 of
        true ->
            Left;
        false ->
            receive
                {Lease, kill} -> Left;
                {'EXIT', Lease, _} -> Left
            after ?CHECK_MS -> await_each(Left, Deadline, Guard)
            end
    end.

-spec kill_orphans([pid(), ...], #guard{}) -> ok.
kill_orphans(Orphans, #guard{config = #{id := Id}, tree = Tree} = Guard) ->
    Left = [Pid || Pid <- Orphans, holt_singleton_tree:is_orphan(Pid, Tree)],
    ok = kill_tree(Left, Guard),
    ?LOG_WARNING(
        "holt: singleton ~ts left ~b processes running after its exit, so they were killed",
        [holt_error:show(Id, 10), length(Left)],
        holt_log:meta()
    ).

-spec kill_tree(Orphans :: [pid()], #guard{}) -> ok.
kill_tree(Orphans, #guard{parent = Parent, child = Child, tree = Tree}) ->
    holt_singleton_tree:kill(Child ++ [Parent | Orphans], Tree).

-spec note([pid()], #guard{}) -> #guard{}.
note(Pids, #guard{tree = Tree} = Guard) ->
    Guard#guard{tree = holt_singleton_tree:add(Pids, Tree)}.
