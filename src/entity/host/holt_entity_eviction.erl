%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passivates the entities of a host, a window of them at a time, and kills those that hang.
%% Runs in the host.  An entity that has not had its turn goes on serving requests.
-module(holt_entity_eviction).

-export([announce_move/2]).
%% For the host
-export([new/1, add/2, add_running/1, set_all/2, handle/2, finish/1]).

-export_type([eviction/0]).

-define(WINDOW, 256).
%% At each tick the entities that are still stopping leave the window, so they delay no others.
-define(TICK_MS, 50).
%% The least time for deferred replies, and the time to stop after that.
-define(REPLIES_MS_MIN, 5000).
-define(SHUTDOWN_MS, 5000).
%% At each tick, the host waits so long for a peer to get this node's writes.
-define(LATE_WRITES_MS, 250).

-record(eviction, {
    config :: holt_entity_config:config(),
    %% Whether every entity is to go, and those of them that have not had their turn.
    all = stay :: stay | how(),
    running = [] :: [pid()],
    %% The entities that go in any case, and at once.
    chosen = [] :: [pid()],
    stopping = #{} :: #{pid() => []},
    window = #{} :: #{pid() => []},
    %% The others that are stopping, with the time of the next look at each.
    slow = queue:new() :: queue:queue({integer(), pid(), holt_patience:patience()}),
    is_ticking = false :: boolean()
}).

-opaque eviction() :: #eviction{}.
%% `moved' and `after_replies' give the reason `{shutdown, process_redistribution}', and the others
%% `shutdown'.  `before_stop' waits for deferred replies too.
-type how() :: at_once | moved | after_replies | before_stop.

%% @doc Tells the host of an entity that the passivation which the caller asks for next is a move.
-spec announce_move(holt_entity_config:config(), Entity :: pid()) -> ok.
announce_move(#{host := Host}, Pid) ->
    {Host, node(Pid)} ! {?MODULE, moved, Pid},
    ok.

-spec new(holt_entity_config:config()) -> eviction().
new(Config) ->
    #eviction{config = Config}.

%% @doc Passivates one entity.
-spec add(pid(), eviction()) -> eviction().
add(Pid, #eviction{chosen = Chosen} = Eviction) ->
    proceed(Eviction#eviction{chosen = [Pid | Chosen]}).

%% @doc Passivates the entities that run now.
-spec add_running(eviction()) -> eviction().
add_running(Eviction) ->
    proceed(Eviction#eviction{chosen = running(Eviction)}).

%% @doc Begins to passivate all entities, or spares those that have not had their turn.
-spec set_all(stay | how(), eviction()) -> eviction().
set_all(stay, Eviction) ->
    Eviction#eviction{all = stay, running = []};
set_all(How, Eviction) ->
    tick_later(proceed(Eviction#eviction{all = How, running = running(Eviction)})).

%% @doc Passivates all entities, and returns when they have exited.
-spec finish(eviction()) -> ok.
finish(Eviction) ->
    await_all(set_all(before_stop, Eviction)).

-spec await_all(eviction()) -> ok.
await_all(#eviction{stopping = Stopping} = Eviction) when map_size(Stopping) > 0 ->
    receive
        Message -> await_all(handle(Message, Eviction))
    end;
await_all(Eviction) ->
    case running(Eviction) of
        [] -> ok;
        _Latecomers -> finish(Eviction)
    end.

%% @doc Takes a message of the host.
-spec handle(Message :: term(), eviction()) -> eviction().
handle({'EXIT', Pid, _Reason}, #eviction{stopping = Stopping, window = Window} = Eviction) when
    is_map_key(Pid, Stopping)
->
    Fewer = Eviction#eviction{stopping = maps:remove(Pid, Stopping)},
    proceed(Fewer#eviction{window = maps:remove(Pid, Window)});
handle({?MODULE, moved, Pid}, Eviction) when node(Pid) =:= node() ->
    proceed(stop(Pid, moved, Eviction));
handle(?MODULE, Eviction) ->
    Now = holt_deadline:new(0),
    ok = abandon_jobs(Eviction),
    Watched = watch(Now, empty_window(Now, Eviction#eviction{is_ticking = false})),
    proceed(add_latecomers(Watched));
handle(_Other, Eviction) ->
    Eviction.

%% An entity that waits for a database in an outage would hold up the stop until it is killed.
-spec abandon_jobs(eviction()) -> ok.
abandon_jobs(#eviction{all = How, stopping = Stopping, config = #{store := Store} = Config}) ->
    IsStopping = How =/= stay andalso map_size(Stopping) > 0,
    case IsStopping andalso holt_store_server:is_monitored(Config) of
        true -> holt_writer:abandon(Store);
        false -> ok
    end.

-spec running(eviction()) -> [pid()].
running(#eviction{stopping = Stopping}) ->
    [{links, Links}, {parent, Supervisor}] = process_info(self(), [links, parent]),
    [Pid || Pid <- Links, is_pid(Pid), Pid =/= Supervisor, not is_map_key(Pid, Stopping)].

%% The link of an entity that has just passed the gate may have been on its way.
-spec add_latecomers(eviction()) -> eviction().
add_latecomers(#eviction{all = How, running = []} = Eviction) when How =/= stay ->
    Eviction#eviction{running = running(Eviction)};
add_latecomers(Eviction) ->
    Eviction.

-spec proceed(eviction()) -> eviction().
proceed(#eviction{window = Window} = Eviction) when map_size(Window) >= ?WINDOW ->
    tick_later(Eviction);
proceed(#eviction{chosen = [Pid | Chosen]} = Eviction) ->
    proceed(stop(Pid, at_once, Eviction#eviction{chosen = Chosen}));
proceed(#eviction{running = [Pid | Running], all = How} = Eviction) ->
    proceed(stop(Pid, How, Eviction#eviction{running = Running}));
proceed(#eviction{stopping = Stopping, slow = Slow} = Eviction) ->
    case map_size(Stopping) =:= 0 andalso queue:is_empty(Slow) of
        true -> Eviction;
        false -> tick_later(Eviction)
    end.

%% The entity may have exited already.  Then the link brings another exit signal.
-spec stop(pid(), how(), eviction()) -> eviction().
stop(Pid, _How, #eviction{stopping = Stopping} = Eviction) when is_map_key(Pid, Stopping) ->
    Eviction;
stop(Pid, How, #eviction{stopping = Stopping, window = Window} = Eviction) ->
    true = link(Pid),
    _ =
        case How of
            at_once -> exit(Pid, shutdown);
            moved -> exit(Pid, {shutdown, process_redistribution});
            after_replies -> holt_entity_server:part(Pid, move, replies_ms(Eviction));
            before_stop -> holt_entity_server:part(Pid, part, replies_ms(Eviction))
        end,
    Eviction#eviction{stopping = Stopping#{Pid => []}, window = Window#{Pid => []}}.

-spec replies_ms(eviction()) -> pos_integer().
replies_ms(#eviction{config = #{handoff_ms := Ms}}) ->
    max(Ms, ?REPLIES_MS_MIN).

-spec tick_later(eviction()) -> eviction().
tick_later(#eviction{is_ticking = true} = Eviction) ->
    Eviction;
tick_later(Eviction) ->
    _ = erlang:send_after(?TICK_MS, self(), ?MODULE),
    Eviction#eviction{is_ticking = true}.

-spec empty_window(NowMs :: integer(), eviction()) -> eviction().
empty_window(Now, #eviction{window = Window} = Eviction) ->
    {Ms, Patience} = holt_patience:new(replies_ms(Eviction) + ?SHUTDOWN_MS, Now, Now),
    Add = fun(Pid, [], Slow) -> queue:in({Now + Ms, Pid, Patience}, Slow) end,
    Eviction#eviction{window = #{}, slow = maps:fold(Add, Eviction#eviction.slow, Window)}.

-spec watch(NowMs :: integer(), eviction()) -> eviction().
watch(Now, #eviction{slow = Slow} = Eviction) ->
    case queue:out(Slow) of
        {{value, {At, Pid, Patience}}, Others} when At =< Now ->
            Length = process_info(Pid, message_queue_len),
            case judge(Length, {Pid, Patience}, Now, Eviction#eviction{slow = Others}) of
                not_yet -> Eviction;
                Judged -> watch(Now, Judged)
            end;
        _EmptyOrEarly ->
            Eviction
    end.

-spec judge({message_queue_len, non_neg_integer()} | undefined, Entity, integer(), eviction()) ->
    eviction() | not_yet
when
    Entity :: {pid(), holt_patience:patience()}.
judge(undefined, _Exited, _Now, Eviction) ->
    Eviction;
judge({message_queue_len, Length}, {Pid, Patience}, Now, #eviction{slow = Slow} = Eviction) ->
    case holt_patience:next(Length, Now, Patience) of
        {Ms, Next} ->
            Eviction#eviction{slow = queue:in({Now + Ms, Pid, Next}, Slow)};
        timeout ->
            kill(Pid, Length, Eviction)
    end.

%% Once its name is free, an entity's late write could undo what its successor has acknowledged.  So
%% no entity is killed while a successor might not find this node's writes.
-spec kill(pid(), Messages :: non_neg_integer(), eviction()) -> eviction() | not_yet.
kill(Pid, Messages, #eviction{config = #{store := Store} = Config} = Eviction) ->
    case holt_entity_store:await_late_writes(Store, ?LATE_WRITES_MS) of
        ok ->
            ok = holt_entity_log:killed(Config, Pid, Messages),
            true = exit(Pid, kill),
            Eviction;
        {error, timeout} ->
            not_yet
    end.
