%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Limits the heap of an entity.  A stored cast or an alarm whose handler exhausted its node's
%% memory would otherwise do so on every node in turn.
%%
%% The VM kills the process when a garbage collection needs more than the limit, for the old and the
%% new heap together.  Only the user's code is to reach it, so holt keeps two things from counting:
%% the messages that wait, and the earlier values that an entity holds while their saves are under
%% way.  The VM's report names neither the entity nor the option, so {@link holt_writer} logs the
%% kill.  That of an entity is on all the same, for {@link holt_heap_kills}.
-module(holt_entity_heap).

-export([entity_options/1, task_options/1, is_crowded/1, uncounted/1]).

%% A state takes up to 16 times its stored size, and a collection holds several copies of it.
-define(STATE_FACTOR, 256).
-define(DEFAULT_BYTES_MIN, (256 bsl 20)).
%% The next callback may make the heap grow to over twice its size, and a collection then needs
%% about three times that.
-define(CROWDED_SHARE, 8).
%% Less garbage than this share of the limit can wait for the next collection.
-define(GARBAGE_SHARE, 16).

-type config() :: holt_entity_config:config().
-type option() :: {max_heap_size, map()} | {message_queue_data, off_heap}.

%% @doc Returns the spawn options of an entity.
-spec entity_options(config() | holt_nif:invalid()) -> [option()].
entity_options({invalid, _}) -> [];
entity_options(Config) -> options(words(Config), true).

%% @doc Returns the spawn options of a task.  The default limit suits a state, and not an export.
-spec task_options(config()) -> [option()].
task_options(#{rarely_read := #{max_heap_bytes := default}}) -> [];
task_options(Config) -> options(words(Config), false).

-spec options(Words :: pos_integer() | infinity, IsReported :: boolean()) -> [option()].
options(infinity, _IsReported) ->
    [];
options(Words, IsReported) ->
    case erlang:system_info(max_heap_size) of
        #{size := 0} ->
            Limit = #{size => Words, kill => true, error_logger => IsReported},
            [{max_heap_size, Limit}, {message_queue_data, off_heap}];
        _SetForTheVm ->
            [{message_queue_data, off_heap}]
    end.

-spec words(config()) -> pos_integer() | infinity.
words(#{rarely_read := #{max_heap_bytes := infinity}}) ->
    infinity;
words(#{rarely_read := #{max_heap_bytes := default}, state_bytes_max := Bytes}) ->
    max(?DEFAULT_BYTES_MIN, ?STATE_FACTOR * Bytes) div erlang:system_info(wordsize);
words(#{rarely_read := #{max_heap_bytes := Bytes}}) ->
    Bytes div erlang:system_info(wordsize).

%% @doc Returns whether the calling entity has to wait for its saves before the next callback.
-spec is_crowded(config()) -> boolean().
is_crowded(Config) ->
    case words(Config) of
        infinity -> false;
        Words -> used_words() > Words div ?CROWDED_SHARE
    end.

%% @doc Runs a function that copies the mailbox to the heap, and drops that copy.
-spec uncounted(fun(() -> Result)) -> Result.
uncounted(Fun) ->
    case process_flag(max_heap_size, 0) of
        #{size := 0} = None ->
            _ = process_flag(max_heap_size, None),
            Fun();
        #{size := Words} = Limit ->
            Before = used_words(),
            Result = Fun(),
            IsLarge = used_words() - Before > Words div ?GARBAGE_SHARE,
            _ = IsLarge andalso garbage_collect(),
            _ = process_flag(max_heap_size, Limit),
            Result
    end.

-spec used_words() -> non_neg_integer().
used_words() ->
    element(2, process_info(self(), total_heap_size)).
