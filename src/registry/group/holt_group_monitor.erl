%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Who joins and leaves, told as `pg' does: `{Ref, join | leave, Group, [Pid]}'.
%%
%% `pg' tells of each process by itself, also when a node goes with all of them, and never that
%% something was left out.  So there is a process for each who wants that, with a copy of the
%% groups it is about:
%%
%% ```
%%   holt_events --> this process, its copy --> {Ref, join, Group, [Pid]} --> who monitors
%% '''
%%
%% It ends with who monitors, with the scope, or by {@link stop/2}.  One that is slow is told
%% nothing until it has worked off what it has, and then what is different.
-module(holt_group_monitor).

-export([start/2, stop/2]).

%% Who has more messages than this is slow, and then at most half as many are left.
-define(MESSAGES_MAX, 500).
%% The pauses between two looks at the mailbox of a slow one.  They grow, since it may never read.
-define(SLOW_MS, {50, 2, 2000}).
%% When to look for a scope again of which the root process has crashed.
-define(ABSENT_MS, 1000).

-record(data, {
    scope :: atom(),
    ref :: reference(),
    %% Who monitors, and the monitors of that and of the root process.
    owner :: pid(),
    owner_down :: reference(),
    root_down :: reference(),
    copy :: holt_subscriber_copy:copy(),
    %% How often the owner has been found slow in a row.
    slow = 0 :: non_neg_integer()
}).

-type groups() :: all | {key, Group :: term()}.

%% @doc Tell the calling process; who is in which group now.
-spec start(Scope :: atom(), groups()) ->
    {reference(), #{Group :: term() => [pid()]}} | {invalid, holt_error:cause()}.
start(Scope, Groups) ->
    Owner = self(),
    %% Both messages have this new reference, so the caller's older ones are not scanned.
    Tag = make_ref(),
    {_, Down} = spawn_opt(fun() -> init(Scope, Groups, Owner, Tag) end, [{monitor, [{tag, Tag}]}]),
    receive
        {Tag, Answer} ->
            true = demonitor(Down, [flush]),
            Answer;
        {Tag, Down, process, _, _} ->
            {invalid, no_instance}
    end.

%% @doc No longer; what is on its way is taken out of the mailbox.
-spec stop(Scope :: atom(), reference()) -> ok | false.
stop(Scope, Ref) ->
    case holt_events_table:find(Scope, Ref) of
        {Pid, monitor} ->
            Down = monitor(process, Pid),
            _ = Pid ! {stop, Ref},
            receive
                {'DOWN', Down, process, Pid, _} -> flush(Ref)
            end;
        _ ->
            false
    end.

-spec flush(reference()) -> ok.
flush(Ref) ->
    receive
        {Ref, Change, _, _} when Change =:= join; Change =:= leave -> flush(Ref)
    after 0 -> ok
    end.

%%--------------------------------------------------------------------
%% The process

-spec init(atom(), groups(), pid(), Tag :: reference()) -> ok.
init(Scope, Groups, Owner, Tag) ->
    case holt_events:subscribe(Scope, monitor, Groups, #{initial => false}) of
        {invalid, Cause} ->
            _ = Owner ! {Tag, {invalid, Cause}},
            ok;
        Ref ->
            Copy = holt_subscriber_copy:new(Scope, {group, Groups, bare}),
            _ = Owner ! {Tag, {Ref, lists:foldl(fun add/2, #{}, compare(Copy))}},
            true = garbage_collect(),
            loop(#data{
                scope = Scope,
                ref = Ref,
                owner = Owner,
                owner_down = monitor(process, Owner),
                root_down = monitor(process, Scope),
                copy = Copy
            })
    end.

-spec compare(holt_subscriber_copy:copy()) -> [holt_subscriber_copy:change()].
compare(Copy) ->
    holt_subscriber_copy:changes([holt_events_log:missed()], Copy).

-spec add(holt_subscriber_copy:change(), Members) -> Members when Members :: #{term() => [pid()]}.
add({added, _, Group, {Pid, _}}, Members) ->
    Members#{Group => [Pid | maps:get(Group, Members, [])]}.

-spec loop(#data{}) -> ok.
loop(#data{ref = Ref, owner_down = OwnerDown, root_down = RootDown} = Data) ->
    receive
        {holt, Ref, _Token, _Events} when Data#data.slow > 0 ->
            loop(Data);
        {holt, Ref, _Token, Events} ->
            pass_on(Events, Data),
            loop(look(Data));
        look ->
            loop(look(Data));
        {stop, Ref} ->
            %% The subscription ends with this process; from now on it is not found any more.
            holt_events_table:delete(Data#data.scope, Ref);
        {'DOWN', OwnerDown, process, _, _} ->
            ok;
        {'DOWN', RootDown, process, _, _} ->
            look_for_root(Data);
        look_for_root ->
            look_for_root(Data);
        _ ->
            loop(Data)
    end.

%% Subscriptions go with the scope, or wait for the next root process with it.
-spec look_for_root(#data{}) -> ok.
look_for_root(#data{scope = Scope, ref = Ref} = Data) ->
    case {holt_events_table:find(Scope, Ref), whereis(Scope)} of
        {none, _} ->
            ok;
        {_, undefined} ->
            _ = erlang:send_after(?ABSENT_MS, self(), look_for_root),
            loop(Data);
        _ ->
            loop(Data#data{root_down = monitor(process, Scope)})
    end.

%% Has it more to read than it should?  Then it is told later what is different.
-spec look(#data{}) -> #data{}.
look(#data{owner = Owner, slow = Slow} = Data) ->
    Length = holt_subscribers:queue_length(Owner),
    case {Slow > 0, Length > ?MESSAGES_MAX, Length =< ?MESSAGES_MAX div 2} of
        {false, false, _} ->
            Data;
        {true, _, true} ->
            pass_on([holt_events_log:missed()], Data),
            Data#data{slow = 0};
        _ ->
            _ = erlang:send_after(holt_backoff:pause(Slow, ?SLOW_MS), self(), look),
            Data#data{slow = Slow + 1}
    end.

%% An event without a pid leads to a comparison, whose garbage would stay for good in a quiet group.
-spec pass_on([holt_events:event()], #data{}) -> ok.
pass_on(Events, #data{copy = Copy} = Data) ->
    ok = tell(holt_subscriber_copy:changes(Events, Copy), Data),
    case lists:all(fun(Event) -> is_map_key(pid, Event) end, Events) of
        true ->
            ok;
        false ->
            true = garbage_collect(),
            ok
    end.

%% Those of one group that join or leave one after the other in one message.
-spec tell([holt_subscriber_copy:change()], #data{}) -> ok.
tell([], _Data) ->
    ok;
tell([{Type, _, Group, _} | _] = Changes, #data{owner = Owner, ref = Ref} = Data) ->
    {Same, Others} = lists:splitwith(
        fun({Other, _, Its, _}) -> Other =:= Type andalso Its =:= Group end, Changes
    ),
    _ = Owner ! {Ref, pg_name(Type), Group, [Pid || {_, _, _, {Pid, _}} <- Same]},
    tell(Others, Data).

-spec pg_name(added | removed) -> join | leave.
pg_name(added) -> join;
pg_name(removed) -> leave.
