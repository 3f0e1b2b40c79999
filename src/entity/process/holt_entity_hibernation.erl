%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when an idle entity hibernates.  These functions run in the entity's process.
%%
%% One request leaves about ten times as much garbage as a hibernating entity needs, and a job may
%% reach thousands of entities each second.  So an entity that is new, or has slept for long,
%% hibernates soon.  Each time that it is woken early, it waits twice as long.
%%
%% Hibernation gives back all garbage.  But it copies the whole state, as does the first request
%% afterwards, which is out of proportion for a small read of a large state.  So a large entity that
%% has been woken stays awake until it has had no request for almost a minute.
%%
%% It does so only while it has little to give back.  After a write, or once its garbage has reached
%% a quarter of its heap, it hibernates like any other.  The work that has led to either has cost
%% about as much as the copy.
-module(holt_entity_hibernation).

-export([first_idle_ms/0, longest_idle_ms/0, nap/1, idle_ms/2, prepare/1, prolong/1, delay_ms/2]).

-export_type([awake/0, nap/0]).

%% The limits of the time without a message after which an entity counts as idle.
-define(IDLE_MS_MIN, 50).
-define(IDLE_MS_MAX, 2000).
-define(LARGE_WORDS, 4096).
-define(LARGE_MS, 55000).

%% While all three hold, a large entity does not hibernate.
-record(awake, {
    until :: holt_deadline:deadline(),
    last_write :: non_neg_integer(),
    words_max :: pos_integer()
}).

-type awake() :: #awake{} | none.
-opaque nap() :: {IdleMs :: pos_integer(), IsLongAfter :: holt_deadline:deadline()}.

-spec first_idle_ms() -> pos_integer().
first_idle_ms() ->
    ?IDLE_MS_MIN.

-spec longest_idle_ms() -> pos_integer().
longest_idle_ms() ->
    ?IDLE_MS_MAX.

%% @doc Notes that an entity hibernates, whose time for that was this.
-spec nap(IdleMs :: pos_integer()) -> nap().
nap(IdleMs) ->
    {IdleMs, holt_deadline:new(?IDLE_MS_MAX)}.

%% @doc Returns after what time without a message an entity that has just been woken is idle.
-spec idle_ms(nap(), awake()) -> pos_integer().
idle_ms(_Nap, #awake{}) ->
    ?IDLE_MS_MAX;
idle_ms({IdleMs, IsLongAfter}, none) ->
    case holt_deadline:left(IsLongAfter) of
        0 -> ?IDLE_MS_MIN;
        _ -> min(2 * IdleMs, ?IDLE_MS_MAX)
    end.

%% @doc Returns the terms on which an entity that is about to hibernate stays awake afterwards.
%% It has to measure itself now, since the message that wakes it may be large.
-spec prepare(holt_entity_server:server()) -> awake().
prepare(Server) ->
    case live_words(words()) of
        {Heap, Binaries} when Heap > ?LARGE_WORDS ->
            #awake{
                until = holt_deadline:now_ms(),
                last_write = holt_entity_server:last_write(Server),
                words_max = Heap + Heap div 4 + Binaries
            };
        _Small ->
            none
    end.

%% A heap that is small with its garbage needs no collection to show that.
-spec live_words(Words) -> Words when Words :: {non_neg_integer(), non_neg_integer()}.
live_words({Heap, _Binaries}) when Heap > ?LARGE_WORDS ->
    true = garbage_collect(),
    words();
live_words(Small) ->
    Small.

%% @doc Notes a request.
-spec prolong(#awake{}) -> #awake{}.
prolong(Awake) ->
    Awake#awake{until = holt_deadline:new(?LARGE_MS)}.

%% @doc Returns how much longer an idle entity stays awake.
-spec delay_ms(awake(), holt_entity_server:server()) -> non_neg_integer().
delay_ms(none, _Server) ->
    0;
delay_ms(#awake{until = Until, last_write = Write, words_max = Max}, Server) ->
    {Heap, Binaries} = words(),
    case holt_entity_server:last_write(Server) of
        Write when Heap + Binaries =< Max -> holt_deadline:left(Until);
        _HasGarbage -> 0
    end.

%% Returns the words in use, garbage included.
-spec words() -> {Heap :: non_neg_integer(), Binaries :: non_neg_integer()}.
words() ->
    {_, Info} = process_info(self(), garbage_collection_info),
    Sum = fun(Keys) -> lists:sum([proplists:get_value(Key, Info, 0) || Key <- Keys]) end,
    {Sum([heap_size, old_heap_size, mbuf_size]), Sum([bin_vheap_size, bin_old_vheap_size])}.
