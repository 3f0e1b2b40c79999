%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes a process for a follower if it looks up a child that a stop is about to end.
%%
%% A search ({@link holt_followers}) misses a monitor that is set between its last look and the
%% child's exit, as that of a call is.  But all nodes learn of the stop when the child's gate
%% closes, which is before the first search.  So a process has either had the pid before that, or
%% gets it here.
-module(holt_finders).

-export([new_table/0, found/1, found_entries/1]).
%% For the gate's server and holt_tie_sweeper
-export([note_stopping/1, expire/0]).

%% The table has the pids of those children, on any node.  The persistent term says whether there
%% are any, which spares all other lookups the table.  An atom's update costs no garbage collection.
-define(HAS_ANY, persistent_term:get(?MODULE, false)).

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    persistent_term:put(?MODULE, false).

%% @doc To be called with the result of a lookup that the user's process has made.  Returns it.
-spec found(Holder) -> Holder when Holder :: pid() | undefined.
found(Holder) ->
    _ = ?HAS_ANY andalso follow(Holder),
    Holder.

-spec found_entries(Entries) -> Entries when Entries :: [{pid(), Value :: term()}].
found_entries(Entries) ->
    _ = ?HAS_ANY andalso lists:any(fun({Pid, _Value}) -> follow(Pid) end, Entries),
    Entries.

-spec follow(pid() | undefined) -> IsStopping :: boolean().
follow(Holder) ->
    try ets:member(?MODULE, Holder) andalso holt_gate:is_leaving(Holder) of
        true ->
            _ = holt_ties:note_source(self()) =:= new andalso holt_followers:search_once(self()),
            true;
        false ->
            false
    catch
        %% The table ends with the application.
        error:badarg -> false
    end.

%% @doc Notes that a stop has closed the gate of this process.
-spec note_stopping(pid()) -> ok.
note_stopping(Pid) ->
    true = ets:insert(?MODULE, {Pid}),
    ok = persistent_term:put(?MODULE, true),
    holt_tie_sweeper:wake().

%% @doc Forgets the processes that have exited or stay, and returns whether any are left.
-spec expire() -> boolean().
expire() ->
    _ = [ets:delete(?MODULE, Pid) || {Pid} <- ets:tab2list(?MODULE), not holt_gate:is_leaving(Pid)],
    _ = ets:info(?MODULE, size) =:= 0 andalso persistent_term:put(?MODULE, false),
    %% The gate's server may have added one since that look.
    ets:info(?MODULE, size) > 0 andalso persistent_term:put(?MODULE, true) =:= ok.
