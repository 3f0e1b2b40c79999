%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A module that says where children run: with the callbacks of {@link holt_distribution}, or
%% with those of Horde, which are `Holt.DistributionStrategy' in Elixir.
%%
%% ```
%%   holt_distribution     choose/2, has_quorum/1          #{member := M, state := present}
%%   Horde                 choose_node/2, 'has_quorum?'/1  #{name := M, status := alive}
%% '''
-module(holt_strategy).

-export([is_strategy/1, builtin/1, spec/2, choose/3, has_quorum/2]).

%% @doc Can this module decide?
-spec is_strategy(module()) -> boolean().
is_strategy(Module) ->
    _ = code:ensure_loaded(Module),
    is_ours(Module) orelse is_hordes(Module).

%% @doc The strategies that Horde's users know by name are there without a module.
-spec builtin(Distribution) -> Distribution | uniform | uniform_quorum | uniform_random.
builtin('Elixir.Holt.UniformDistribution') -> uniform;
builtin('Elixir.Holt.UniformQuorumDistribution') -> uniform_quorum;
builtin('Elixir.Holt.UniformRandomDistribution') -> uniform_random;
builtin(Distribution) -> Distribution.

%% @doc Returns the specification that a module gets.  `Holt.UniformDistribution' hashes it without
%% the keys in `holt_extra_keys', and the rest has to be the same in all releases.
-spec spec(Id :: term(), holt_child:child()) -> map().
spec(Id, Child) ->
    Spec = (as_released(Child))#{id => Id},
    case holt_extra_keys:read(Child) of
        Extra when map_size(Extra) =:= 0 -> Spec;
        Extra -> maps:merge(Spec, Extra#{holt_extra_keys => maps:keys(Extra)})
    end.

%% A record has the key `groups' as soon as it has a flag.  A strategy must not see that key for the
%% flag `shutdown_given' alone, or it would place the child elsewhere than the previous release.
-spec as_released(holt_child:child()) -> map().
as_released(Child) ->
    Plain = holt_extra_keys:remove(maps:without([shutdown_given, token], Child)),
    HasFlags = maps:with([more_groups, static, handoff], Child) =/= #{},
    case Child of
        #{groups := _} when HasFlags -> maps:merge(#{groups => []}, Plain);
        #{groups := [], shutdown_given := _} -> maps:remove(groups, Plain);
        #{} -> Plain
    end.

%% @doc Which member is to start this child?  What is no answer comes back as it is.
-spec choose(module(), ChildSpec :: map(), [holt_distribution:info()]) ->
    {ok, holt_nif:member()} | {error, Reason :: term()} | term().
choose(Module, Spec, Infos) ->
    case is_ours(Module) of
        true ->
            Module:choose(Spec, Infos);
        false ->
            case Module:choose_node(Spec, [member(Info) || Info <- Infos]) of
                {ok, #{name := Member}} -> {ok, Member};
                {error, quorum_not_met} -> {error, no_quorum};
                {error, no_alive_nodes} -> {error, no_node_available};
                Other -> Other
            end
    end.

%% @doc Are these members enough?  What is neither true nor false is read as Elixir reads it.
-spec has_quorum(module(), [holt_distribution:info()]) -> boolean().
has_quorum(Module, Infos) ->
    Answer =
        case is_ours(Module) of
            true -> Module:has_quorum(Infos);
            false -> Module:'has_quorum?'([member(Info) || Info <- Infos])
        end,
    Answer =/= false andalso Answer =/= nil.

%%--------------------------------------------------------------------
%% Internal

-spec is_ours(module()) -> boolean().
is_ours(Module) ->
    erlang:function_exported(Module, choose, 2) andalso
        erlang:function_exported(Module, has_quorum, 1).

-spec is_hordes(module()) -> boolean().
is_hordes(Module) ->
    erlang:function_exported(Module, choose_node, 2) andalso
        erlang:function_exported(Module, 'has_quorum?', 1).

%% Some match the structure.
-spec member(holt_distribution:info()) -> map().
member(#{member := Member, state := State, weight := Weight, labels := Labels} = Info) ->
    #{
        '__struct__' => 'Elixir.Holt.DynamicSupervisor.Member',
        name => Member,
        status => status(State),
        voter => maps:get(voter, Info, nil),
        weight => Weight,
        labels => Labels
    }.

-spec status(present | leaving | absent) -> alive | shutting_down | dead.
status(present) -> alive;
status(leaving) -> shutting_down;
status(absent) -> dead.
