%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this node's default instance greets other nodes ({@link holt_dormancy}).
%%
%% ```
%%           needed             met
%%   quiet ---------> meeting -------> awake
%%     ^                 |               |
%%     '-----------------'---------------'   no longer needed
%% '''
%%
%% The instance is needed once this node has used it, and while a peer wants it.  A peer wants it if
%% it has announced its own use, or if it greets without any announcement, as a daemon does.  A node
%% that only greets for the sake of others wants nothing, so a cluster cannot keep itself awake.
%%
%% A peer is one process on a node, so a late message of an earlier start changes nothing about a
%% later one.  Within one start a use is final, so the order of its announcements does not matter.
-module(holt_dormancy_core).

-export([new/0, handle/2, status/1]).

-export_type([state/0, peer/0, status/0, event/0, action/0]).

-type peer() :: {node(), Process :: term()}.
%% `greeting': it has not used the instance, but greets for the sake of a peer.
-type status() :: unused | greeting | used.
-type id() :: non_neg_integer().

-type event() ::
    used
    | {announced, peer(), status()}
    | {greeted, peer()}
    | {exited, peer()}
    | {lost, node()}
    | {met, id()}.
%% `watch' leads to `exited' or `lost', and `meet' to `met'.  `release' ends all waits for good.
-type action() ::
    {watch, peer()} | announce | {greet, node()} | wake | {meet, id()} | release | fall_quiet.

-record(state, {
    is_used = false :: boolean(),
    phase = quiet :: quiet | {meeting, id()} | awake,
    %% A `greeter' is a replica process.  The others are the servers that announce.
    peers = #{} :: #{peer() => unused | used | greeter},
    last = 0 :: id()
}).

-opaque state() :: #state{}.

-spec new() -> state().
new() ->
    #state{}.

%% @doc Returns what this node announces.
-spec status(state()) -> status().
status(#state{is_used = true}) -> used;
status(#state{phase = quiet}) -> unused;
status(#state{}) -> greeting.

-spec handle(event(), state()) -> {[action()], state()}.
handle(Event, Before) ->
    {OfEvent, Noted} = note(Event, Before),
    {OfPhase, After} = adjust(is_needed(Noted), Noted),
    Release = [release || is_released(After), not is_released(Before)],
    {OfEvent ++ OfPhase ++ Release, After}.

-spec note(event(), #state{}) -> {[action()], #state{}}.
note(used, #state{is_used = WasUsed} = State) ->
    {[announce || not WasUsed], State#state{is_used = true}};
note({announced, {Node, _} = Peer, greeting}, State) ->
    %% Its hello may have come before this node's instance, and is repeated only slowly.
    {Actions, Next} = add(Peer, unused, State),
    {[{greet, Node} | Actions], Next};
note({announced, Peer, UsedOrUnused}, State) ->
    add(Peer, UsedOrUnused, State);
note({greeted, Peer}, State) ->
    add(Peer, greeter, State);
note({exited, Peer}, #state{peers = Peers} = State) ->
    {[], State#state{peers = maps:remove(Peer, Peers)}};
note({lost, Node}, #state{peers = Peers} = State) ->
    %% They go together, or a greeter would seem for a moment to lack its announcement.
    {[], State#state{peers = maps:filter(fun({At, _}, _) -> At =/= Node end, Peers)}};
note({met, Id}, #state{phase = {meeting, Id}} = State) ->
    {[], State#state{phase = awake}};
note({met, _Earlier}, State) ->
    {[], State}.

-spec add(peer(), unused | used | greeter, #state{}) -> {[action()], #state{}}.
add(Peer, Role, #state{peers = Peers} = State) ->
    case Peers of
        #{Peer := used} -> {[], State};
        #{Peer := _} -> {[], State#state{peers = Peers#{Peer := Role}}};
        #{} -> {[{watch, Peer}], State#state{peers = Peers#{Peer => Role}}}
    end.

-spec is_needed(#state{}) -> boolean().
is_needed(#state{is_used = true}) ->
    true;
is_needed(#state{peers = Peers}) ->
    Roles = [{Node, Role} || {{Node, _}, Role} <- maps:to_list(Peers)],
    Wants = fun
        ({_Node, used}) -> true;
        ({_Node, unused}) -> false;
        ({Node, greeter}) -> not lists:member({Node, unused}, Roles)
    end,
    lists:any(Wants, Roles).

-spec adjust(IsNeeded :: boolean(), #state{}) -> {[action()], #state{}}.
adjust(true, #state{phase = quiet, last = Last} = State) ->
    {[wake, {meet, Last + 1}], State#state{phase = {meeting, Last + 1}, last = Last + 1}};
adjust(false, #state{phase = Phase} = State) when Phase =/= quiet ->
    {[fall_quiet], State#state{phase = quiet}};
adjust(_IsNeeded, State) ->
    {[], State}.

-spec is_released(#state{}) -> boolean().
is_released(#state{is_used = IsUsed, phase = Phase}) ->
    IsUsed andalso Phase =:= awake.
