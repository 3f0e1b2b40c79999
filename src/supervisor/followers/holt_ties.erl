%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records which local processes the exit of a stopping child can reach.
%%
%% A <em>follower</em> is linked to its <em>leader</em>, or monitors it, and may stop with its
%% reason.  Such a <em>tie</em> is gone by the time that a keeper sees the follower's exit, so
%% {@link holt_followers} has it recorded before.  A search begins at a <em>source</em>, which is
%% recorded as its own leader.  {@link holt_tie_sweeper} deletes the ties that are no longer found.
%%
%% A leader that belongs to no child counts only once it has exited.  It may be a registry that is
%% linked to all processes of the node.
-module(holt_ties).

-export([new_tables/0, is_reached/1, has_followers/1, note_source/1, note_tie/2]).
%% For holt_followers, on any node
-export([search/2]).
%% For holt_tie_sweeper
-export([all/0, expire/1]).

-export_type([change/0]).

%% The ties of local followers: {{Follower, Leader}, counts(), FoundAtMs}.
-define(TIES, holt_ties).
%% The latest look at a local leader for each searching node:
%% {{Leader, Node}, {Round, Monitoring :: [pid()]}, AtMs}.
-define(LOOKS, holt_ties_looks).

-type counts() :: always | after_exit.
-type change() ::
    {source, pid()}
    | {tie, Follower :: pid(), Leader :: pid(), counts()}
    | {untie, Follower :: pid(), Leader :: pid()}.
%% `reached': the search has looked at a local process.
-type finding() :: change() | {reached, pid()}.

%% @doc Creates the tables for the calling process.
-spec new_tables() -> ok.
new_tables() ->
    ?TIES = ets:new(?TIES, [named_table, public, ordered_set]),
    ?LOOKS = ets:new(?LOOKS, [named_table, public]),
    ok.

%% @doc Returns whether any process but the calling keeper and the gate is tied to this child.
-spec has_followers(pid()) -> boolean().
has_followers(Pid) ->
    case node(Pid) =:= node() andalso ties_of(Pid) of
        {Linked, Monitoring} -> (Linked ++ Monitoring) -- [self()] =/= [];
        exited -> false;
        false -> true
    end.

%% @doc Records a local process as a source, at once and without a search from it.
%% `ignored': it passes on no exit, like the keeper that monitors its stopping child.
-spec note_source(pid()) -> new | known | ignored.
note_source(Pid) ->
    case counts(Pid) of
        never ->
            ignored;
        _Counts ->
            IsKnown = ets:member(?TIES, {Pid, Pid}),
            true = ets:insert(?TIES, {{Pid, Pid}, always, holt_deadline:now_ms()}),
            map_get(IsKnown, #{true => known, false => new})
    end.

%% @doc Records a tie of a local process, at once and without a search from it.
-spec note_tie(Follower :: pid(), Leader :: pid()) -> {of_child, change()} | of_other | ignored.
note_tie(Follower, Leader) ->
    case counts(Follower) of
        never ->
            ignored;
        Its ->
            Counts = counts_anywhere(Leader),
            true = ets:insert(?TIES, {{Follower, Leader}, Counts, holt_deadline:now_ms()}),
            ok = holt_tie_sweeper:wake(),
            case Its of
                always -> {of_child, {tie, Follower, Leader, Counts}};
                after_exit -> of_other
            end
    end.

%% A leader on another node is taken for a source anyway.
-spec counts_anywhere(Leader :: pid()) -> counts().
counts_anywhere(Leader) ->
    case node(Leader) =/= node() orelse counts(Leader) =:= always of
        true -> always;
        false -> after_exit
    end.

%%--------------------------------------------------------------------
%% Searching

%% @doc Applies changes to local followers, and searches on from them.  Returns the changes for
%% other nodes.  Apart from the sources, a process is looked at once in a round.
-spec search([change()], Round :: reference()) -> [change()].
search(Changes, Round) ->
    Found = search(Changes, {Round, holt_deadline:now_ms()}, []),
    {Reached, Remote} = lists:partition(fun(Item) -> element(1, Item) =:= reached end, Found),
    ok = holt_late_ties:announce_followers([Pid || {reached, Pid} <- Reached]),
    ok = holt_tie_sweeper:wake(),
    Remote.

-spec search([finding()], {Round :: reference(), Now :: integer()}, [finding()]) -> [finding()].
search([], _When, Found) ->
    Found;
search([{reached, _} = Reached | Rest], When, Found) ->
    search(Rest, When, [Reached | Found]);
search([Change | Rest], When, Found) when node(element(2, Change)) =/= node() ->
    search(Rest, When, [Change | Found]);
search([Change | Rest], When, Found) ->
    search(apply_change(Change, When) ++ Rest, When, Found).

-spec apply_change(change(), {Round :: reference(), Now :: integer()}) -> Further :: [finding()].
apply_change({source, Pid}, {_Round, Now} = When) ->
    true = ets:insert(?TIES, {{Pid, Pid}, always, Now}),
    look(Pid, counts(Pid), When);
apply_change({tie, Follower, Leader, Counts}, {Round, Now} = When) ->
    Tie = {{Follower, Leader}, Counts, Now},
    case element(1, last_look(Follower, Round)) =/= Round andalso counts(Follower) of
        never ->
            [];
        false ->
            true = ets:insert(?TIES, Tie),
            [];
        Its ->
            true = ets:insert(?TIES, Tie),
            look(Follower, Its, When)
    end;
apply_change({untie, Follower, Leader}, _When) ->
    %% An exit removes the monitor too, and the follower's keeper may have yet to ask.
    _ = is_process_alive(Follower) andalso ets:delete(?TIES, {Follower, Leader}),
    [].

%% A caller monitors its server only until it has the reply.
-spec look(Leader :: pid(), counts() | never, {reference(), Now :: integer()}) -> [finding()].
look(_Leader, never, _When) ->
    [];
look(Leader, Counts, {Round, Now}) ->
    ok = holt_late_ties:note_reached(Leader),
    case ties_of(Leader) of
        {Linked, Monitoring} ->
            {_Round, Before} = last_look(Leader, Round),
            true = ets:insert(?LOOKS, {{Leader, node(Round)}, {Round, Monitoring}, Now}),
            Followers = ordsets:union(Linked, Monitoring),
            Untied = [{untie, Pid, Leader} || Pid <- ordsets:subtract(Before, Followers)],
            [{reached, Leader} | Untied] ++ [{tie, Pid, Leader, Counts} || Pid <- Followers];
        exited ->
            []
    end.

-spec last_look(Leader :: pid(), Round :: reference()) -> {reference() | none, [pid()]}.
last_look(Leader, Round) ->
    case ets:lookup(?LOOKS, {Leader, node(Round)}) of
        [{_, Look, _}] -> Look;
        [] -> {none, []}
    end.

%% A keeper passes on no exit, and neither does a supervisor outside of a child.  They would lead to
%% every process of the node.
-spec counts(Leader :: pid()) -> counts() | never.
counts(Leader) ->
    case process_info(Leader, initial_call) of
        {initial_call, {holt_keeper, init, 3}} -> never;
        _OtherOrExited -> counts(Leader, holt_lineage:child_of(Leader))
    end.

-spec counts(Leader :: pid(), holt_lineage:child() | none) -> counts() | never.
counts(Leader, none) ->
    case holt_lineage:is_supervisor(Leader) of
        true -> never;
        false -> after_exit
    end;
counts(_Leader, _Child) ->
    always.

%% The gate monitors every child that stops.
-spec ties_of(pid()) -> {Linked :: ordsets:ordset(pid()), ordsets:ordset(pid())} | exited.
ties_of(Pid) ->
    case process_info(Pid, [links, monitored_by]) of
        [{_, Links}, {_, Monitors}] ->
            Others = [whereis(holt_gate), Pid],
            {processes_in(Links), processes_in(Monitors) -- Others};
        undefined ->
            exited
    end.

-spec processes_in([term()]) -> ordsets:ordset(pid()).
processes_in(Terms) ->
    lists:usort(lists:filter(fun erlang:is_pid/1, Terms)).

%%--------------------------------------------------------------------
%% Reading

%% @doc Returns whether ties lead from a source to this local process, which may have exited.
-spec is_reached(pid()) -> boolean().
is_reached(Pid) ->
    try
        leads_to_source([{Pid, 0}], #{Pid => []})
    catch
        %% The table ends with the application.
        error:badarg -> false
    end.

%% Each item is the key behind which the next leader of a follower is found; a number comes before
%% any pid.  A follower may have thousands of leaders, of which the first one usually decides.  The
%% ties of a leader on another node are not known here, so it is taken for a source.
-spec leads_to_source([{Follower :: pid(), pid() | 0}], Seen :: #{pid() => []}) -> boolean().
leads_to_source([], _Seen) ->
    false;
leads_to_source([{Follower, _} = Last | Rest], Seen) ->
    case ets:next(?TIES, Last) of
        {Follower, Leader} when Leader =:= Follower; node(Leader) =/= node() ->
            true;
        {Follower, Leader} = Tie ->
            case not is_map_key(Leader, Seen) andalso is_counted(Tie) of
                true -> leads_to_source([{Leader, 0}, Tie | Rest], Seen#{Leader => []});
                false -> leads_to_source([Tie | Rest], Seen)
            end;
        _NoFurtherLeader ->
            leads_to_source(Rest, Seen)
    end.

-spec is_counted({Follower :: pid(), LocalLeader :: pid()}) -> boolean().
is_counted({_Follower, Leader} = Tie) ->
    case ets:lookup(?TIES, Tie) of
        [{_, always, _}] -> true;
        [{_, after_exit, _}] -> not is_process_alive(Leader);
        [] -> false
    end.

-spec all() -> [{Follower :: pid(), Leader :: pid()}].
all() ->
    ets:select(?TIES, [{{'$1', '_', '_'}, [], ['$1']}]).

%% @doc Deletes what was last found before this time, and returns whether anything is left.
-spec expire(BeforeMs :: integer()) -> boolean().
expire(Before) ->
    Old = [{{'_', '_', '$1'}, [{'<', '$1', Before}], [true]}],
    _ = [ets:select_delete(Table, Old) || Table <- [?TIES, ?LOOKS]],
    ets:info(?TIES, size) + ets:info(?LOOKS, size) > 0.
