%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how long a stop waits for a process that is behind with its messages.
%%
%% The wait lasts its usual time in any case, and goes on while the mailbox shrinks.  The mailbox is
%% first measured after a second, so a process that keeps up costs nothing.
-module(holt_patience).

-export([new/3, next/3, backlog/1]).

-export_type([patience/0]).

-define(MEASURE_MS, 1000).
%% A process whose mailbox has not shrunk for so long counts as stuck.
-define(STUCK_MS, 5000).
%% Kubernetes kills a pod 30 s after SIGTERM, and the process has yet to hand over and terminate.
-define(LONGEST_MS, 25000).

-record(patience, {
    earliest_end :: integer(),
    latest_end :: integer(),
    stuck_at :: integer(),
    messages = 0 :: non_neg_integer()
}).

-opaque patience() :: #patience{}.

%% @doc Begins a wait of at least `Ms', in a stop that began at `Began'.  Returns the time until
%% {@link next/3} is to be called.
-spec new(Ms :: non_neg_integer(), Began :: integer(), Now :: integer()) ->
    {non_neg_integer(), patience()}.
new(Ms, Began, Now) ->
    Patience = #patience{earliest_end = Now + Ms, latest_end = Began + ?LONGEST_MS, stuck_at = Now},
    %% It takes two measurements to see progress.
    {min(Ms div 2, ?MEASURE_MS), Patience}.

%% @doc Takes the length of the mailbox, and returns the time until the next call.
-spec next(Messages :: non_neg_integer(), Now :: integer(), patience()) ->
    {pos_integer(), patience()} | timeout.
next(Messages, Now, #patience{earliest_end = Earliest, latest_end = Latest} = Patience) ->
    StuckAt =
        case Patience of
            #patience{messages = 0} when Messages =:= 0 -> Now;
            %% The process has taken its last message, and may be about to answer it.
            _ when Messages =:= 0 -> Now + ?MEASURE_MS;
            #patience{messages = Before} when Messages < Before -> Now + ?STUCK_MS;
            #patience{stuck_at = At} -> At
        end,
    case max(Earliest, min(StuckAt, Latest)) - Now of
        Left when Left > 0 ->
            {min(Left, ?MEASURE_MS), Patience#patience{stuck_at = StuckAt, messages = Messages}};
        _ ->
            timeout
    end.

%% @doc Returns how many messages wait for a process and, if it is a supervisor, for those below it.
-spec backlog(pid()) -> non_neg_integer().
backlog(Pid) when node(Pid) =:= node() ->
    Infos = [process_info(Of, message_queue_len) || Of <- holt_keepers:tree(Pid)],
    lists:sum([Length || {message_queue_len, Length} <- Infos]);
backlog(_Remote) ->
    0.
