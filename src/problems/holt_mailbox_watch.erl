%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out, from outside, for how long a server with waiting requests has been in one
%% callback.
%%
%% Between two callbacks a server takes the first message of its mailbox.  So it is still in the
%% same one as long as a certain message, the <em>anchor</em>, has kept its place.  The length of
%% the mailbox does not show that, since a backlog may grow while the server works.
%%
%% A call is an anchor, as its tag is unique.  Casts may all be alike.  So a server that has only
%% casts, and the same first message in two looks, gets a system message without an effect as its
%% anchor.  No other process gets one, and none counts as being in a callback.
-module(holt_mailbox_watch).

-export([look/3, stall/1]).

-export_type([watch/0, stall/0]).

%% Reading a mailbox copies it.  A longer one is read only at these intervals, and not while it
%% shrinks.
-define(SHORT_MESSAGES, 1000).
-define(LONG_READ_MS, 5000).
%% A mailbox that exceeds both of these is not read, and its last reading stands until it shrinks.
-define(COPY_MESSAGES_MAX, 20000).
-define(COPY_BYTES_MAX, (32 bsl 20)).

-type front() :: {anchor, Place :: pos_integer(), From :: term()} | {no_anchor, Hash :: integer()}.

%% The times are those of `holt_deadline'.
-record(watch, {
    front :: front() | shrunk,
    %% The first and the last reading that have found this front.
    since :: integer(),
    read_at :: integer(),
    length :: pos_integer(),
    stack :: erlang:stacktrace()
}).

-opaque watch() :: #watch{}.
%% `ms': the time in one callback that the readings prove.
-type stall() :: #{
    since := integer(),
    ms := non_neg_integer(),
    messages := pos_integer(),
    stack := erlang:stacktrace()
}.

%% @doc Looks at a local process.  Returns `none' if it is not worth another look.  The caller has
%% to ignore the replies to the system messages, which are pairs that begin with a reference.
-spec look(pid(), Before :: watch() | none, NowMs :: integer()) -> watch() | none.
look(Pid, Before, Now) ->
    case {process_info(Pid, message_queue_len), Before} of
        {undefined, _} ->
            none;
        {{_, 0}, _} ->
            none;
        {{_, Length}, #watch{length = Earlier}} when Length < Earlier, Length > ?SHORT_MESSAGES ->
            Before#watch{front = shrunk, since = Before#watch.read_at, length = Length};
        {{_, Length}, _} ->
            case is_to_read(Pid, Length, Before, Now) of
                true -> read(Pid, Before, Now);
                false when Before =:= none -> none;
                false -> Before#watch{length = Length}
            end
    end.

-spec is_to_read(pid(), Length :: pos_integer(), watch() | none, NowMs :: integer()) -> boolean().
is_to_read(_Pid, Length, _Before, _Now) when Length =< ?SHORT_MESSAGES ->
    true;
is_to_read(_Pid, _Length, #watch{read_at = At}, Now) when Now - At < ?LONG_READ_MS ->
    false;
is_to_read(_Pid, Length, _Before, _Now) when Length =< ?COPY_MESSAGES_MAX ->
    true;
is_to_read(Pid, _Length, _Before, _Now) ->
    [] =/= [Bytes || {memory, Bytes} <- [process_info(Pid, memory)], Bytes =< ?COPY_BYTES_MAX].

-spec read(pid(), Before :: watch() | none, NowMs :: integer()) -> watch() | none.
read(Pid, Before, Now) ->
    case is_serving(Pid) andalso process_info(Pid, [messages, current_stacktrace]) of
        [{_, Messages}, {_, Stack}] ->
            case lists:any(fun is_request/1, Messages) of
                true -> compare(Pid, new(Messages, Stack, Now), Before);
                false -> none
            end;
        _NoServerOrExited ->
            none
    end.

%% A server that `sys' has suspended leaves its requests in the mailbox too.  An Agent has the
%% user's function as its initial call, and any process is in `gen_server' while it makes a call.
-spec is_serving(pid()) -> boolean().
is_serving(Pid) ->
    case {process_info(Pid, current_stacktrace), proc_lib:translate_initial_call(Pid)} of
        {undefined, _} ->
            false;
        {{_, [{sys, suspend_loop, _, _} | _]}, _} ->
            false;
        {_, {Module, Function, _}} when Function =:= init; Module =:= supervisor ->
            holt_probe:is_otp(Pid);
        {{_, Stack}, _} ->
            [Name || {gen_server, Name, _, _} <- Stack, Name =/= call] =/= []
    end.

-spec is_request(Message :: term()) -> boolean().
is_request({'$gen_call', _From, _Request}) -> true;
is_request({'$gen_cast', _Request}) -> true;
is_request(_Other) -> false.

-spec new(Messages :: [term(), ...], erlang:stacktrace(), NowMs :: integer()) -> watch().
new([First | _] = Messages, Stack, Now) ->
    Front =
        case anchor(Messages, 1) of
            none -> {no_anchor, erlang:phash2(First)};
            Anchor -> Anchor
        end,
    #watch{front = Front, since = Now, read_at = Now, length = length(Messages), stack = Stack}.

-spec anchor(Messages :: [term()], Place :: pos_integer()) -> front() | none.
anchor([{Kind, From, _} | _], Place) when Kind =:= '$gen_call'; Kind =:= system ->
    {anchor, Place, From};
anchor([_Other | Messages], Place) ->
    anchor(Messages, Place + 1);
anchor([], _Place) ->
    none.

-spec compare(pid(), New :: watch(), Before :: watch() | none) -> watch().
compare(_Pid, #watch{front = {anchor, _, _} = Front} = New, #watch{front = Front, since = Since}) ->
    New#watch{since = Since};
compare(Pid, #watch{front = Front} = New, #watch{front = Front}) ->
    _Ref = holt_handoff:barrier(Pid),
    New;
compare(_Pid, New, _OtherOrNone) ->
    New.

-spec stall(watch()) -> stall().
stall(#watch{since = Since, read_at = At, length = Length, stack = Stack}) ->
    #{since => Since, ms => At - Since, messages => Length, stack => Stack}.
