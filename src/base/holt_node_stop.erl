%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows whether this node is stopping.  The stop of one instance or application is not a stop
%% of the node.
%%
%% A stop takes these steps:
%%
%% ```
%%   1. SIGTERM: the default instance hands its processes over       holt_sigterm
%%   2. init:stop/0: the user's trees stop, last child first
%%        a supervisor moves its children                            holt_scheduler
%%        a singleton stops its child, and releases its lease        holt_singleton_lease
%%        an entity type delivers its queued casts,                  holt_entity_drain
%%          passivates its entities,                                 holt_entity_eviction
%%          and gives up its lease and its signature                 holt_entity_host
%%        each instance flushes its writes, and says goodbye         holt_instance
%%   3. the holt application stops
%%        the instances that still run hand over, and pause          holt_app
%%        the requests of C programs are answered                    holt_relay
%%        the casts that are left go to another node                 holt_outbox
%% '''
%%
%% The waits of step 2 overlap where the order allows it: see {@link holt_entity_overlap},
%% {@link holt_singleton_releases} and {@link holt_goodbye}.  After 10 s a stop is <em>slow</em>.
%% Then {@link holt_slow_stop} logs its cause, and {@link holt_cast_forwarder} passes casts on.
%%
%% An Elixir script halts its VM without these steps.  {@link holt_script_exit} then delivers its
%% casts, passivates the entities that have tasks, and takes the last step.
-module(holt_node_stop).

-export([phase/0, has_booted/0, is_stopping/0, is_requested/0, began_ms/0, note_request/0]).
-export([slow_ms/0, send_when_slow/1]).

%% A stop that takes so long logs its cause, and sends its waiting casts through another member.
-define(SLOW_MS, 10000).

-spec phase() -> booting | running | stopping.
phase() ->
    case holt_deadline:without_scan(fun init:get_status/0) of
        {stopping, _} ->
            %% Nothing announces a stop that has not come from SIGTERM.
            ok = note_request(),
            stopping;
        {starting, Progress} when Progress =/= started ->
            booting;
        _ ->
            running
    end.

%% @doc Returns whether the boot script has run.  A stop may begin before that.
-spec has_booted() -> boolean().
has_booted() ->
    element(2, holt_deadline:without_scan(fun init:get_status/0)) =:= started.

%% @doc Returns whether step 2 has begun, after which every application stops.
-spec is_stopping() -> boolean().
is_stopping() ->
    phase() =:= stopping.

%% @doc Returns true from step 1 on.
-spec is_requested() -> boolean().
is_requested() ->
    is_stopping() orelse holt_node_facts:get(?MODULE) =/= none.

%% @doc Returns when holt first noticed the stop, on the clock of {@link holt_deadline}.
-spec began_ms() -> integer() | none.
began_ms() ->
    case is_requested() of
        true -> holt_node_facts:get(?MODULE);
        false -> none
    end.

%% @doc Notes that the node has been asked to stop.
-spec note_request() -> ok.
note_request() ->
    IsNew = holt_node_facts:put_new(?MODULE, holt_deadline:now_ms()),
    case IsNew andalso holt_node_facts:get({?MODULE, when_slow}) of
        {Pid, Message} ->
            _ = erlang:send_after(?SLOW_MS, Pid, Message),
            ok;
        _KnownOrUnwatched ->
            ok
    end.

-spec slow_ms() -> pos_integer().
slow_ms() ->
    ?SLOW_MS.

%% @doc Has the calling process get a message when a stop becomes slow.  Only one process may ask.
-spec send_when_slow(Message :: term()) -> ok.
send_when_slow(Message) ->
    holt_node_facts:put({?MODULE, when_slow}, {self(), Message}).
