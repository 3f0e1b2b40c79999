%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Where this node is in the cold start of a supervisor whose children a function lists, and
%% who waits for it.  {@link holt_list_plan} has the phases.
%%
%% Until a child has started, holt does not know which names it takes, nor in which registry.  So a
%% request for any unknown name waits.
-module(holt_cold_start).

-export([is_pending/1, is_under_way/1, holds/1, topic/0]).
%% For the processes that read the list
-export([begin_with/1, phase/1, set_phase/2, note_reading/1]).

%% A keeper that is busy for longer is running a start function.
-define(KEEPER_MS, 1000).

-type config() :: holt_children:config().

%% @doc Returns whether the node is not ready.  One without a quorum is, since the rollout may start
%% the other members only then.
-spec is_pending(Name :: atom()) -> boolean().
is_pending(Name) ->
    quorate_phase(Name) =/= warm.

%% @doc Returns whether the list is being read for the first time, or its children are starting.
-spec is_under_way(Name :: atom()) -> boolean().
is_under_way(Name) ->
    not lists:member(quorate_phase(Name), [warm, failed]).

-spec quorate_phase(Name :: atom()) -> holt_list_plan:phase().
quorate_phase(Name) ->
    case holt_children:find_config(Name) of
        {ok, #{source := _} = Config} ->
            case holt_nif:children_quorate(Name) of
                true -> phase(Config);
                _NoQuorumOrStopped -> warm
            end;
        _ ->
            warm
    end.

%% @doc Returns whether a request of this process waits for an unknown name.  Messages wait in a
%% queue, and so hold up no start.
-spec holds(call | messages) -> boolean().
holds(Form) ->
    case lists:filter(fun is_under_way/1, holt_child_instances:list(listing)) of
        [] -> false;
        Names -> Form =:= messages orelse not lists:any(fun waits_for_caller/1, Names)
    end.

-spec waits_for_caller(Name :: atom()) -> boolean().
waits_for_caller(Name) ->
    Reading = holt_keepers:fact(holt_children:config(Name), {?MODULE, reading}),
    Ancestors = [Pid || [_ | _] = Pids <- [get('$ancestors')], Pid <- Pids],
    lists:member(Reading, [self() | Ancestors]) orelse
        holt_deadline:poll(fun() -> is_starting(Name) end, holt_deadline:new(?KEEPER_MS), true).

%% A process goes on to `handle_continue' before its keeper has read that `init' has returned.  A
%% keeper that waits for a message has read all that the caller has sent it.
-spec is_starting(Name :: atom()) -> boolean() | again.
is_starting(Name) ->
    case holt_lineage:child_of(self()) of
        #{supervisor := Name, role := starting, keeper := Keeper} = Child ->
            case Keeper =:= self() orelse process_info(Keeper, status) =:= {status, waiting} of
                true -> holt_lineage:child_of(self()) =:= Child;
                false -> again
            end;
        _ ->
            false
    end.

%% @doc Returns the topic that changes with any supervisor's phase.
-spec topic() -> holt_wait:topic().
topic() ->
    {?MODULE, phase}.

-spec begin_with(config()) -> ok.
begin_with(#{name := Name} = Config) ->
    ok = set_phase(Config, joining),
    holt_child_instances:include(Name, [listing]).

%% @doc Returns the phase.  A member that only calls has no cold start.
-spec phase(config()) -> holt_list_plan:phase().
phase(Config) ->
    case holt_keepers:fact(Config, ?MODULE) of
        none -> warm;
        Phase -> Phase
    end.

-spec set_phase(config(), holt_list_plan:phase()) -> ok.
set_phase(Config, Phase) ->
    ok = holt_keepers:set_fact(Config, ?MODULE, Phase),
    holt_wait:wake(?MODULE, phase).

%% @doc Notes that the calling process, which has no ancestors, is about to call the function.
-spec note_reading(config()) -> ok.
note_reading(Config) ->
    holt_keepers:set_fact(Config, {?MODULE, reading}, self()).
