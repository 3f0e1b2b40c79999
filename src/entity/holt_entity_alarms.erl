%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Wakes the entities of one type whose rows are due ({@link holt_entity_due}).  An active
%% entity has a timer for its alarm.
%%
%% Every `poll_ms' each node gets the due alarms from its {@link holt_poller}, and wakes the ids
%% that hash to it, unless another cluster has the {@link holt_entity_lease}.  An alarm stays in the
%% store until its handler's result is saved, so a failed one is found again.
%%
%% `all' begins with the oldest alarm.  `recent' takes only those that have become due since its
%% last poll, so a backlog or failing alarms do not delay a new one.  `undated' finds the rows that
%% were written without `expire_ms', which would never become due.  `inherited' wakes the entities
%% whose alarms have failed on a node that has stopped, since their rows are not due until the end
%% of a pause.
-module(holt_entity_alarms).

-export([child_specs/1, start_link/2, pass_on/1]).
%% For spawn
-export([init/2, wake/3]).

-define(PAGE, 500).
-define(WORKERS_MAX, 32).
%% Running workers stop counting at this interval, unless the store has a queue.
-define(SLOW_MS, 100).
-define(WAKE_MS, 5000).
%% After this time `recent' leaves the rest of its alarms to `all'.
-define(RECENT_MS, 1000).
%% An entity that has work with its row is asked again after at most this time.
-define(LATER_MS_MAX, 60000).
%% `undated' reads all keys.  It does so again after the first time if it has found a row, since the
%% members may have changed meanwhile, and otherwise after the second.
-define(SCAN_SOON_MS, 60000).
-define(SCAN_MS, 86400000).

-type config() :: holt_entity_config:config().
-type role() :: all | recent | undated | inherited.

-record(sweep, {
    config :: config(),
    now :: integer(),
    deadline :: holt_deadline:deadline(),
    %% Tags the exits of the workers that count: not the slow ones, nor those of earlier sweeps.
    tag :: reference(),
    slow_at :: holt_deadline:deadline(),
    running = 0 :: non_neg_integer(),
    overdue = 0 :: non_neg_integer()
}).

-spec child_specs(config()) -> [supervisor:child_spec()].
child_specs(Config) ->
    [
        #{id => {?MODULE, Role}, start => {?MODULE, start_link, [Role, Config]}}
     || Role <- [all, recent, undated, inherited], is_needed(Role, Config)
    ].

%% A poll would have no test's connection.
-spec is_needed(role(), config()) -> boolean().
is_needed(_Role, #{sandbox := true}) ->
    false;
is_needed(Role, _Config) when Role =:= all; Role =:= inherited ->
    true;
is_needed(recent, Config) ->
    holt_entity_config:has_deadlines(Config);
is_needed(undated, #{expire_ms := Ms, store := Store}) ->
    Ms =/= infinity andalso holt_entity_store:offers([{list, 3}], Store) =:= ok.

-spec start_link(role(), config()) -> {ok, pid()}.
start_link(Role, Config) ->
    Pid = proc_lib:spawn_link(?MODULE, init, [Role, Config]),
    _ = Role =:= inherited andalso register(inheritor(Config), Pid),
    {ok, Pid}.

-spec inheritor(config()) -> atom().
inheritor(#{name := Name}) ->
    holt_atom:derive("holt.", Name, ".alarms").

%% @doc Has another member wake the entities that have stored a pause on this node, which runs none
%% of them any more.  If that message is lost, their alarms run when the pauses end.
-spec pass_on(config()) -> ok.
pass_on(#{supervisor := Sup} = Config) ->
    Ids = holt_alarm_table:paused(Config),
    case Ids =/= [] andalso holt_elsewhere:nodes(Sup) of
        [Node | _] ->
            _ = erlang:send({inheritor(Config), Node}, {inherit, Ids}, [noconnect, nosuspend]),
            ok;
        _NoIdOrNoMember ->
            ok
    end.

%% @private
-spec init(role(), config()) -> no_return().
init(undated, Config) ->
    scan_forever(Config);
init(inherited, Config) ->
    inherit_forever(Config);
init(Role, Config) ->
    Now = os:system_time(millisecond),
    loop(Role, #{began => holt_deadline:new(0), now_ms => Now, result => {ok, []}}, ok, Config).

-spec loop(all | recent, Last :: holt_poller:page(), Before :: ok | {error, term()}, config()) ->
    no_return().
loop(Role, Last, Before, #{name := Name, store := Store, poll_ms := Ms} = Config) ->
    Page = holt_poller:ask(Store, start_of(Role, Last), {patience(Last), map_get(began, Last), Ms}),
    ok = drop_exits(),
    Result = poll(Role, Page, Config),
    case {Role, Before, Result} of
        {all, ok, {error, Why}} -> ok = holt_entity_log:no_alarms(Name, Why);
        _ -> ok
    end,
    loop(Role, Page, Result, Config).

%% The first empty page ends what the last one has reported, such as overdue alarms or an error.
-spec patience(Last :: holt_poller:page()) -> once | until_found.
patience(#{result := {ok, []}}) -> until_found;
patience(_Last) -> once.

-spec start_of(all | recent, Last :: holt_poller:page()) -> holt_store:alarm().
start_of(all, _Last) -> {-1, <<>>};
start_of(recent, #{now_ms := Ms}) -> {Ms, <<>>}.

-spec scan_forever(config()) -> no_return().
scan_forever(#{poll_ms := Ms} = Config) ->
    ok = timer:sleep(Ms),
    ok = drop_exits(),
    Now = os:system_time(millisecond),
    ok = scan(<<>>, ?SCAN_MS, new_sweep(Now, holt_deadline:timeout_ms(infinity), Config)),
    scan_forever(Config).

-spec inherit_forever(config()) -> no_return().
inherit_forever(#{store := Store} = Config) ->
    receive
        {inherit, Ids} ->
            Now = os:system_time(millisecond),
            Alarms = [{Id, Now} || holt_entity_lease:may_wake(Config), Id <- Ids],
            Sweep = new_sweep(Now, holt_deadline:timeout_ms(infinity), Config),
            {ok, _} = wake_all(if_writable(Alarms, Store), Sweep);
        _ExitOfWorker ->
            ok
    end,
    inherit_forever(Config).

-spec drop_exits() -> ok.
drop_exits() ->
    receive
        {_Tag, _, process, _, _} -> drop_exits()
    after 0 -> ok
    end.

-spec poll(all | recent, holt_poller:page(), config()) -> ok | {error, term()}.
poll(all, #{now_ms := Now} = Page, Config) ->
    ok = holt_alarm_table:purge(Config),
    case sweep(Page, new_sweep(Now, holt_deadline:timeout_ms(infinity), Config)) of
        {ok, #sweep{config = #{name := Name}, overdue = Overdue}} ->
            holt_entity_metrics:set(Name, entity_alarms_overdue, Overdue);
        {error, Why} ->
            {error, Why}
    end;
poll(recent, #{now_ms := Now} = Page, Config) ->
    case sweep(Page, new_sweep(Now, ?RECENT_MS, Config)) of
        {ok, _Sweep} -> ok;
        {error, Why} -> {error, Why}
    end.

-spec new_sweep(NowMs :: integer(), Ms :: non_neg_integer(), config()) -> #sweep{}.
new_sweep(Now, Ms, Config) ->
    #sweep{
        config = Config,
        now = Now,
        deadline = holt_deadline:new(Ms),
        tag = make_ref(),
        slow_at = holt_deadline:new(?SLOW_MS)
    }.

%% A later page may have rows that have become due since.  Leaving them out lets the sweep end.
-spec sweep(holt_poller:page(), #sweep{}) -> {ok, #sweep{}} | {error, term()}.
sweep(#{result := {ok, Found}}, #sweep{config = #{store := Store}, now = Now} = Sweep) ->
    Alarms = [Alarm || {Due, _} = Alarm <- Found, Due =< Now],
    Own = own(Alarms, Sweep),
    _ = Own =:= [] orelse holt_entity_places:await_room(Sweep#sweep.config),
    Overdue = length([Alarm || Alarm <- Own, is_overdue(Alarm, Sweep)]),
    Counted = Sweep#sweep{overdue = Sweep#sweep.overdue + Overdue},
    case {wake_all(if_writable(Own, Store), Counted), holt_poller:is_full(Alarms)} of
        {{ok, Next}, true} -> sweep(next_page(Store, Alarms), Next);
        _FinishedOrLate -> {ok, Counted}
    end;
sweep(#{result := {error, Why}}, _Sweep) ->
    {error, Why}.

%% While the store fails its checks, each poll would activate all these entities in vain.
-spec if_writable([Alarm], holt_entity_store:store()) -> [Alarm].
if_writable(Alarms, Store) ->
    case holt_store_evidence:last(Store) of
        {error, _} -> [];
        _PassedOrUnchecked -> Alarms
    end.

-spec next_page(holt_entity_store:store(), [holt_store:alarm(), ...]) -> holt_poller:page().
next_page(Store, Alarms) ->
    holt_poller:ask(Store, lists:last(Alarms), at_once).

-spec is_overdue({Id :: term(), Due :: integer()}, #sweep{}) -> boolean().
is_overdue({Id, Due}, #sweep{config = #{poll_ms := Ms} = Config, now = Now}) ->
    Due + 2 * Ms < Now andalso not holt_alarm_table:is_attended(Config, Id, Due).

-spec scan(After :: holt_store:key(), PauseMs :: pos_integer(), #sweep{}) -> ok.
scan(After, PauseMs, #sweep{config = #{store := Store, poll_ms := Ms}, now = Now} = Sweep) ->
    case holt_poller:read(Store, {list, After, ?PAGE}) of
        {ok, []} ->
            timer:sleep(PauseMs);
        {ok, Rows} ->
            Undated = [{Now, Key} || {Key, none} <- Rows],
            {ok, Next} = wake_all(own(Undated, Sweep), Sweep),
            {Last, _} = lists:last(Rows),
            ok = timer:sleep(Ms div 10),
            case Undated of
                [] -> scan(Last, PauseMs, Next);
                _ -> scan(Last, ?SCAN_SOON_MS, Next)
            end;
        {error, _LoggedByAll} ->
            ok = timer:sleep(Ms),
            scan(After, PauseMs, Sweep)
    end.

-spec own([holt_store:alarm()], #sweep{}) -> [{Id :: term(), Due :: integer()}].
own(Alarms, #sweep{config = #{supervisor := Sup} = Config}) ->
    [
        {Id, Due}
     || Alarms =/= [] andalso holt_entity_lease:may_wake(Config),
        {Due, Key} <- Alarms,
        {ok, Id} <- [holt_entity_key:decode(Key)],
        holt_distribution:in_line(Sup, Id, []) =:= {ok, {Sup, node()}}
    ].

-spec wake_all([{Id :: term(), Due :: integer()}], #sweep{}) -> {ok, #sweep{}} | late.
wake_all([], Sweep) ->
    {ok, Sweep};
wake_all(Alarms, #sweep{running = ?WORKERS_MAX, tag = Tag, deadline = Deadline} = Sweep) ->
    case {holt_deadline:left(Deadline), holt_deadline:left(Sweep#sweep.slow_at)} of
        {0, _} ->
            late;
        {_, 0} ->
            wake_all(Alarms, without_slow(Sweep#sweep{slow_at = holt_deadline:new(?SLOW_MS)}));
        {_, Ms} ->
            receive
                {Tag, _, process, _, _} -> wake_all(Alarms, Sweep#sweep{running = ?WORKERS_MAX - 1})
            after Ms -> wake_all(Alarms, Sweep)
            end
    end;
wake_all([{Id, Due} | Alarms], #sweep{config = Config, running = Running, tag = Tag} = Sweep) ->
    case holt_alarm_table:claim(Config, Id, Due, ?WAKE_MS) of
        true ->
            _ = spawn_opt(?MODULE, wake, [Config, Id, Due], [link, {monitor, [{tag, Tag}]}]),
            wake_all(Alarms, Sweep#sweep{running = Running + 1});
        false ->
            wake_all(Alarms, Sweep)
    end.

%% Slow handlers must not hold up other alarms.  Their workers end within `WAKE_MS', which bounds
%% their number.
-spec without_slow(#sweep{}) -> #sweep{}.
without_slow(#sweep{config = #{store := Store}} = Sweep) ->
    case holt_entity_store:queued([acquire, save, large_save], [background], Store) of
        0 -> Sweep#sweep{tag = make_ref(), running = 0};
        _Queued -> Sweep
    end.

%% @private
-spec wake(config(), Id :: term(), Due :: integer()) -> ok.
wake(#{name := Name} = Config, Id, Due) ->
    Options = #{timeout => ?WAKE_MS, retry => false, confirm => false},
    case holt_target_entity:request(Name, Id, wake, Options) of
        {ok, {later, AlarmMs}} ->
            OverdueMs = os:system_time(millisecond) - Due,
            Ms = lists:min([AlarmMs, max(0, OverdueMs div 2), ?LATER_MS_MAX]),
            true = holt_alarm_table:postpone(Config, Id, Due, Ms),
            _ = AlarmMs =:= infinity andalso holt_entity_stuck:forget_alarm({Name, Id}, unnamed),
            ok;
        {ok, _} ->
            holt_entity_stuck:forget({{Name, Id}, {alarm, Due}});
        {_ExitOrInvalid, Why} ->
            holt_alarm_table:wake_failed(Config, Id, Due, Why)
    end.
