%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how long a start may run before its child is tried on another member.
%%
%% A start that hangs looks like one that is slow.  So it is interrupted only while a member is
%% ready that the child has not tried, and it gets twice the time on each further member.  A start
%% that is slow everywhere therefore finishes.
-module(holt_hangs).

%% For keepers
-export([watch/4, unwatch/3]).
%% For the scheduler, and for singletons with a lease
-export([note_duration/3, is_overdue/2, limit_ms/2]).

-export_type([start/0, watch/0]).

%% The time of a start on its first member, and on one where such starts seem to hang.
-define(USUAL_MS, 30000).
-define(DOUBTED_MS, 10000).

%% `tried' is `none' if the child cannot go to another member.
-type start() :: #{
    id := term(),
    keeper := pid(),
    child := holt_child:child(),
    tried := [holt_nif:member() | node()] | none,
    began_ms := integer()
}.
-opaque watch() :: {Timer :: reference(), start()}.
-type config() :: holt_children:config().

%% @doc Has the scheduler get `{slow_start, Start}' if the calling keeper's start takes long.
-spec watch(config(), Id :: term(), holt_child:child(), holt_child:move() | first) -> watch().
watch(#{process := Scheduler} = Config, Id, Child, Move) ->
    Tried = tried(Move, Child, Config),
    Now = holt_deadline:now_ms(),
    Start = #{id => Id, keeper => self(), child => Child, tried => Tried, began_ms => Now},
    {erlang:send_after(?DOUBTED_MS, Scheduler, {slow_start, Start}), Start}.

%% The caller of a first start takes the child to the next member, and lists those it has tried.
-spec tried(holt_child:move() | first, holt_child:child(), config()) ->
    [holt_nif:member() | node()] | none.
tried(first, _Child, #{distribution := local}) -> none;
tried(first, Child, _Config) -> maps:get(tried, Child, []);
tried(Move, _Child, _Config) -> maps:get(tried, Move, []).

%% @doc Ends the watch when the start function has returned.
-spec unwatch(config(), watch(), Returned :: term()) -> ok.
unwatch(#{name := Name} = Config, {Timer, #{child := Child, began_ms := Began}}, Returned) ->
    ok = erlang:cancel_timer(Timer, [{async, true}, {info, false}]),
    case {holt_deadline:now_ms() - Began, Returned} of
        {Ms, _} when Ms < ?DOUBTED_MS ->
            ok;
        {Ms, {Pid, _}} when is_pid(Pid) ->
            ok = note_duration(Config, holt_readiness:function_name(Child, Config), Ms),
            holt_children:notify(Name, {slow_start_ended, self()});
        _ ->
            holt_children:notify(Name, {slow_start_ended, self()})
    end.

%% @doc Notes how long a successful start has taken, on any member.
-spec note_duration(config(), holt_readiness:function_name(), Ms :: non_neg_integer()) -> ok.
note_duration(_Config, _Function, Ms) when 2 * Ms =< ?DOUBTED_MS ->
    ok;
note_duration(Config, Function, Ms) ->
    holt_keepers:set_fact(Config, {slowest, Function}, max(Ms, slowest_ms(Config, Function))).

-spec slowest_ms(config(), holt_readiness:function_name()) -> non_neg_integer().
slowest_ms(Config, Function) ->
    case holt_keepers:fact(Config, {slowest, Function}) of
        none -> 0;
        Ms -> Ms
    end.

%% @doc Returns whether a start has had its time on this member.
-spec is_overdue(config(), start()) -> boolean().
is_overdue(_Config, #{tried := none}) ->
    false;
is_overdue(Config, #{child := Child, tried := Tried, began_ms := Began}) ->
    Function = holt_readiness:function_name(Child, Config),
    LimitMs =
        case {holt_health:is_doubted(Config, Function), Config} of
            {true, _} -> limit_ms(doubted, length(Tried));
            %% The user has said how long a start may take, and holt_named enforces that.
            {false, #{names := #{start_ms := Ms}}} when is_integer(Ms) -> infinity;
            {false, _} -> limit_ms(usual, length(Tried))
        end,
    holt_deadline:now_ms() - Began > max(LimitMs, 2 * slowest_ms(Config, Function)).

%% @doc Returns the time of a start that has been given up so many times before.
-spec limit_ms(usual | doubted, Attempts :: non_neg_integer()) -> pos_integer().
limit_ms(usual, Attempts) -> ?USUAL_MS bsl Attempts;
limit_ms(doubted, Attempts) -> ?DOUBTED_MS bsl Attempts.
