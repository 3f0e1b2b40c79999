%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The process that serves all monitors of one group, or all monitors of a whole scope.
%%
%% `pg' names each process, also when a node goes with all of them, and never says that something
%% was left out.  So this process subscribes, and keeps a {@link holt_group_copy}:
%%
%% ```
%%   holt_events --> this process, its copy --> {Ref, join | leave, Group, [Pid]} --> each owner
%%
%%   prompt --- the owner's mailbox is too long ---> slow: gets nothing, keeps that time's copy
%%      ^                                              |
%%      '-- gets the differences; it has room again ---'
%% '''
%%
%% Asking for a mailbox's length waits for an owner that is in a long call.  So linked processes do
%% that: one checks the prompt monitors after changes, and one waits for each slow monitor.
%%
%% It has no supervisor, because monitors survive a crash of the scope.  It exits with `shutdown'
%% after its last monitor, or when the scope has stopped.
-module(holt_group_notifier).

-export([start/3]).

%% An owner with more messages than this is slow, until at most half as many are left.
-define(MESSAGES_MAX, 500).
%% The pauses between two checks of a slow owner's mailbox.  They grow, since it may never read.
-define(SLOW_MS, {50, 2, 2000}).
%% When to look again for a scope whose root process has crashed.
-define(ABSENT_MS, 1000).
%% After this time without a message it collects its garbage, which would stay in a quiet group.
-define(IDLE_MS, 2000).

-record(monitor, {
    owner :: pid(),
    owner_down :: reference(),
    pace = prompt :: prompt | {slow, Waiter :: pid(), Known :: holt_group_copy:copy()}
}).

-record(data, {
    scope :: atom(),
    groups :: holt_group_copy:groups(),
    subscription :: reference(),
    root_down :: reference(),
    copy :: holt_group_copy:copy(),
    monitors = #{} :: #{reference() => #monitor{}},
    %% The check of the prompt monitors is `outdated' if they have got messages since it began.
    check = none :: none | running | outdated
}).

%% @doc Starts the process of a subscription.  The events process calls this, and then forwards the
%% first request.
-spec start(Scope :: atom(), holt_group_copy:groups(), Subscription :: reference()) -> pid().
start(Scope, Groups, Subscription) ->
    Events = self(),
    spawn(fun() -> init(Scope, Groups, Subscription, Events) end).

-spec init(atom(), holt_group_copy:groups(), reference(), Events :: pid()) -> no_return().
init(Scope, Groups, Subscription, Events) ->
    %% An application that stops kills the processes that have its group leader.
    true = group_leader(whereis(init), self()),
    EventsDown = monitor(process, Events),
    receive
        {monitor, Ref, Owner, _Exits} ->
            true = demonitor(EventsDown),
            Copy = holt_group_copy:read(Scope, Groups),
            Data = #data{
                scope = Scope,
                groups = Groups,
                subscription = Subscription,
                root_down = monitor(process, Scope),
                copy = Copy
            },
            loop(add(Ref, Owner, holt_group_copy:members(Copy), Data), ?IDLE_MS);
        {'DOWN', EventsDown, process, _, _} ->
            exit(shutdown)
    end.

-spec loop(#data{}, timeout()) -> no_return().
loop(#data{monitors = Monitors}, _IdleMs) when map_size(Monitors) =:= 0 ->
    exit(shutdown);
loop(Data, IdleMs) ->
    receive
        Message -> loop(handle(Message, Data), ?IDLE_MS)
    after IdleMs ->
        true = garbage_collect(),
        loop(Data, infinity)
    end.

-spec handle(Message :: term(), #data{}) -> #data{}.
handle({holt, Subscription, _Token, Events}, #data{subscription = Subscription} = Data) ->
    follow(Events, Data);
handle({monitor, Ref, _, _}, #data{monitors = Monitors} = Data) when is_map_key(Ref, Monitors) ->
    %% The caller has asked again, because the events process has crashed before its reply.
    Data;
handle({monitor, Ref, Owner, unknown}, #data{copy = Copy} = Data) ->
    Members = holt_group_copy:members(Copy),
    case holt_group_copy:exits(Members) of
        [] ->
            add(Ref, Owner, Members, Data);
        Exits ->
            _ = Owner ! {Ref, {exits, Exits}},
            Data
    end;
handle({monitor, Ref, Owner, Exits}, Before) ->
    #data{copy = Copy} = Data = follow(Exits, Before),
    add(Ref, Owner, holt_group_copy:members(Copy), Data);
handle({demonitor, Ref, Caller, Tag}, Data) ->
    Removed = remove(Ref, Data),
    %% After the last monitor the exit is the reply, so the caller's next request finds it gone.
    _ = map_size(Removed#data.monitors) > 0 andalso (Caller ! {Tag, ok}),
    Removed;
handle({{owner_down, Ref}, _, process, _, _}, Data) ->
    remove(Ref, Data);
handle({checked, Slow}, #data{check = running} = Data) ->
    lists:foldl(fun pause/2, Data#data{check = none}, Slow);
handle({checked, Slow}, #data{check = outdated} = Data) ->
    check(lists:foldl(fun pause/2, Data#data{check = none}, Slow));
handle({has_room, Ref}, Data) ->
    catch_up(Ref, Data);
handle(new_table, #data{scope = Scope, monitors = Monitors} = Data) ->
    %% The application has started again, while the scope went on.
    ok = holt_events_table:add_monitors(Scope, maps:keys(Monitors)),
    Data;
handle({'DOWN', RootDown, process, _, _}, #data{root_down = RootDown} = Data) ->
    look_for_root(Data);
handle(look_for_root, Data) ->
    look_for_root(Data);
handle(_Message, Data) ->
    Data.

%%--------------------------------------------------------------------
%% Monitors

-spec add(reference(), Owner :: pid(), holt_group_copy:members(), #data{}) -> #data{}.
add(Ref, Owner, Members, #data{scope = Scope, monitors = Monitors} = Data) ->
    ok = holt_events_table:add_monitors(Scope, [Ref]),
    _ = Owner ! {Ref, {ok, Members}},
    Down = monitor(process, Owner, [{tag, {owner_down, Ref}}]),
    Data#data{monitors = Monitors#{Ref => #monitor{owner = Owner, owner_down = Down}}}.

-spec remove(reference(), #data{}) -> #data{}.
remove(Ref, #data{scope = Scope, monitors = Monitors} = Data) ->
    case maps:take(Ref, Monitors) of
        {#monitor{owner_down = Down, pace = Pace}, Rest} ->
            true = demonitor(Down),
            ok = holt_events_table:delete(Scope, {monitor, Ref}),
            _ = [unlink(Waiter) andalso exit(Waiter, shutdown) || {slow, Waiter, _} <- [Pace]],
            Data#data{monitors = Rest};
        error ->
            Data
    end.

%% Subscriptions go with the scope, or wait for the next root process with it.
-spec look_for_root(#data{}) -> #data{}.
look_for_root(#data{scope = Scope, subscription = Subscription, monitors = Monitors} = Data) ->
    case {holt_events_table:find(Scope, Subscription), whereis(Scope)} of
        {none, _} ->
            lists:foldl(fun remove/2, Data, maps:keys(Monitors));
        {_, undefined} ->
            _ = erlang:send_after(?ABSENT_MS, self(), look_for_root),
            Data;
        _ ->
            Data#data{root_down = monitor(process, Scope)}
    end.

%%--------------------------------------------------------------------
%% Changes

-spec follow([holt_events:event()], #data{}) -> #data{}.
follow(Events, #data{scope = Scope, groups = Groups, copy = Before} = Data) ->
    case holt_group_copy:follow(Events, Scope, Groups, Before) of
        {[], _} ->
            Data;
        {Changes, Copy} ->
            lists:foreach(fun({Ref, Owner}) -> notify(Ref, Owner, Changes) end, prompt(Data)),
            check(Data#data{copy = Copy})
    end.

-spec notify(reference(), Owner :: pid(), [holt_group_copy:change()]) -> ok.
notify(Ref, Owner, Changes) ->
    lists:foreach(fun({Type, Group, Pids}) -> Owner ! {Ref, Type, Group, Pids} end, Changes).

-spec prompt(#data{}) -> [{reference(), Owner :: pid()}].
prompt(#data{monitors = Monitors}) ->
    [{Ref, Owner} || {Ref, #monitor{owner = Owner, pace = prompt}} <- maps:to_list(Monitors)].

%%--------------------------------------------------------------------
%% Slow owners

-spec check(#data{}) -> #data{}.
check(#data{monitors = Monitors} = Data) when map_size(Monitors) =:= 1 ->
    %% There is no other monitor to delay.
    lists:foldl(fun pause/2, Data, find_slow(prompt(Data)));
check(#data{check = none} = Data) ->
    Notifier = self(),
    Prompt = prompt(Data),
    _ = spawn_link(fun() -> Notifier ! {checked, find_slow(Prompt)} end),
    Data#data{check = running};
check(Data) ->
    Data#data{check = outdated}.

-spec find_slow([{reference(), Owner :: pid()}]) -> [reference()].
find_slow(Monitors) ->
    [Ref || {Ref, Owner} <- Monitors, holt_subscribers:queue_length(Owner) > ?MESSAGES_MAX].

-spec pause(reference(), #data{}) -> #data{}.
pause(Ref, #data{monitors = Monitors, copy = Copy} = Data) ->
    case Monitors of
        #{Ref := #monitor{owner = Owner, pace = prompt} = Monitor} ->
            Notifier = self(),
            Waiter = spawn_link(fun() ->
                ok = await_room(Owner, 0),
                Notifier ! {has_room, Ref}
            end),
            Data#data{monitors = Monitors#{Ref := Monitor#monitor{pace = {slow, Waiter, Copy}}}};
        #{} ->
            Data
    end.

-spec await_room(Owner :: pid(), Checks :: non_neg_integer()) -> ok.
await_room(Owner, Checks) ->
    ok = timer:sleep(holt_backoff:pause(Checks, ?SLOW_MS)),
    case holt_subscribers:queue_length(Owner) =< ?MESSAGES_MAX div 2 of
        true -> ok;
        false -> await_room(Owner, Checks + 1)
    end.

-spec catch_up(reference(), #data{}) -> #data{}.
catch_up(Ref, #data{monitors = Monitors, copy = Copy} = Data) ->
    case Monitors of
        #{Ref := #monitor{owner = Owner, pace = {slow, _, Known}} = Monitor} ->
            ok = notify(Ref, Owner, holt_group_copy:differences(Known, Copy)),
            Data#data{monitors = Monitors#{Ref := Monitor#monitor{pace = prompt}}};
        #{} ->
            Data
    end.
