%% SPDX-License-Identifier: Apache-2.0
%% @doc Which member runs a child?
%%
%% The option `distribution' of {@link holt_supervisor:start_link/1} says it:
%%
%% <ul>
%% <li>`uniform': each member gets its share, and where a child is follows from its id and the
%%     members that are there.</li>
%% <li>`uniform_quorum': the same, while more than half of the voters are present;
%%     a member that sees fewer starts nothing, and stops what it runs.</li>
%% <li>`{static_quorum, N}': the same with at least N members, this one included.</li>
%% <li>`uniform_random': any.</li>
%% <li>`local': the member where {@link holt_supervisor:start_child/2} was called.</li>
%% <li>a module with this behaviour, or with that of `Holt.DistributionStrategy'.</li>
%% </ul>
%%
%% When its member is gone, or is drained, a child goes to the next one in line, as with `uniform';
%% but a module is asked again, and with `redistribution => active' also when members change.  In
%% any case members that cannot load the child's module are passed over.
%%
%% ```
%%   -module(on_the_largest).
%%   -behaviour(holt_distribution).
%%
%%   choose(#{id := _}, Members) ->
%%       case [Member || #{member := Member, state := present,
%%                         labels := #{size := large}} <- Members] of
%%           [Member | _] -> {ok, Member};
%%           [] -> {error, no_large_node}
%%       end.
%%
%%   has_quorum(_Members) -> true.
%% '''
%%
%% Both functions run in the process that starts a child.  What they raise, or return that is none
%% of the above, comes back as an error.  And twice a second each member asks `has_quorum/1' whether
%% it may go on with what it runs: it stops all of that while the answer is `false'.
%%
%% A child that has run before waits while `choose/2' answers `{error, Reason}', and it is asked
%% again twice a second.  If it fails, or takes five seconds, that is logged, and the next member in
%% line gets the child.
-module(holt_distribution).

-export([choose/4, in_line/3, tune/1, return/1, is_distribution/1, is_module/1, infos/2]).

-export_type([distribution/0, info/0]).

-type distribution() ::
    uniform | uniform_quorum | {static_quorum, pos_integer()} | uniform_random | local | module().
%% `leaving': it is there, and takes no children, or not this one.  Weight and labels are those of
%% {@link holt_cluster:attributes/2}; who is absent has 0 and none.
%% `voter': the member counts towards a majority. Without a member list, absent members are included
%% only while they are voters; the node of one that this member has never met is `undefined'.
-type info() :: #{
    member := holt_nif:member(),
    state := present | leaving | absent,
    voter => boolean(),
    weight := non_neg_integer(),
    labels := map()
}.

-callback choose(ChildSpec :: #{id := term(), _ => _}, [info()]) ->
    {ok, holt_nif:member()} | {error, Reason :: term()}.
-callback has_quorum([info()]) -> boolean().

%% HOLT_QUORUM_MAJORITY of include/holt/children.h.
-define(QUORUM_MAJORITY, 16#ffffffff).
-define(QUORUM_NEVER, 16#fffffffe).

%% So long the others have to answer somebody who is back, in milliseconds.
-define(RETURN_MS, 1000).

%% @private
%% @doc Can this be the option `distribution'?
-spec is_distribution(term()) -> boolean().
is_distribution({static_quorum, Count}) ->
    is_integer(Count) andalso Count >= 1 andalso Count < ?QUORUM_NEVER;
is_distribution(Name) when is_atom(Name) ->
    not is_module(Name) orelse holt_strategy:is_strategy(Name);
is_distribution(_) ->
    false.

%% @private
%% @doc Is it a module that says where children run?
-spec is_module(distribution()) -> boolean().
is_module(Distribution) ->
    is_atom(Distribution) andalso
        not lists:member(Distribution, [uniform, uniform_quorum, uniform_random, local]).

%% @private
%% @doc Have the native code know without whom nothing runs: when a supervisor starts, and whenever
%% its list of members has changed.
-spec tune(Name :: atom()) -> ok.
tune(Name) ->
    tune(Name, 0).

%% @private
%% @doc The same for who was no member and is one again.  The others are not met yet, and he takes
%% them for lost: for a moment all have to be there.
-spec return(Name :: atom()) -> ok.
return(Name) ->
    _ = erlang:send_after(?RETURN_MS, holt_children:process_name(Name), tune),
    tune(Name, 2).

-spec tune(atom(), Min :: non_neg_integer()) -> ok.
tune(Name, Min) ->
    case {holt_children:find_config(Name), holt_members:load(Name)} of
        {{ok, #{distribution := Distribution} = Config}, {ok, Members}} ->
            All = [holt_members:declared(Members) || Min > 0],
            Said = [?QUORUM_NEVER || holt_keepers:fact(Config, lacks_quorum) =:= true],
            Quorum = lists:max([quorum(Distribution, Members), Min | All ++ Said]),
            %% There may have been a supervisor by the name of what is no supervisor.
            _ = holt_nif:children_tune(Name, quorum, Quorum),
            ok;
        _ ->
            ok
    end.

%% So many members have to be present.  Who has left, or is not in the list any more, may not run
%% what the others have taken over.
-spec quorum(distribution(), holt_members:members()) -> non_neg_integer().
quorum(Distribution, Members) ->
    case {holt_members:is_out(Members), Distribution, holt_members:declared(Members)} of
        {true, _, _} -> ?QUORUM_NEVER;
        {false, uniform_quorum, 0} -> ?QUORUM_MAJORITY;
        {false, uniform_quorum, Declared} -> Declared div 2 + 1;
        {false, {static_quorum, Count}, _} -> Count;
        {false, _, _} -> 0
    end.

%% @private
%% @doc The member that is to start this child; not one of those that could not.
-spec choose(
    Name :: atom(), Id :: term(), holt_child:child(), Tried :: [holt_nif:member()]
) -> {ok, holt_nif:member()} | {error, term()}.
choose(Name, Id, Child, Tried) ->
    #{distribution := Distribution} = Config = holt_children:config(Name),
    case {is_quorate(Name, Distribution), Distribution} of
        {false, _} ->
            {error, no_quorum};
        {true, local} ->
            first([{Name, node()}] -- Tried);
        {true, uniform_random} ->
            %% The line of what nobody has drawn before: any member, by its weight.
            in_line(Name, erlang:phash2(make_ref()), Tried);
        {true, _} ->
            case is_module(Distribution) of
                true -> by_module(Distribution, Name, Id, Child, Tried);
                false -> place(Config, Id, Child, Tried)
            end
    end.

%% What a module has said may be from before others came.
-spec is_quorate(atom(), distribution()) -> boolean().
is_quorate(Name, Distribution) ->
    holt_nif:children_quorate(Name) =:= true orelse
        is_module(Distribution) andalso
            begin
                ok = holt_quorum:look(Name, Distribution),
                holt_nif:children_quorate(Name) =:= true
            end.

%% Where ids are generated the same specification always comes to the same member: two nodes that
%% start it at once, by a name, have it on one node, where the second start fails and nobody has to
%% be killed.  So it is with Horde.  A child that is to move to whoever is first in its line has to
%% begin there.
-spec place(holt_children:config(), Id :: term(), holt_child:child(), [holt_nif:member()]) ->
    {ok, holt_nif:member()} | {error, no_node_available}.
place(#{name := Name, ids := generated, redistribution := passive}, Id, #{start := Start}, Tried) ->
    %% There may be funs in it, or too much.
    case holt_nif:child_line(Name, Start, 1) of
        {invalid, _} -> in_line(Name, Id, Tried);
        [Member] when Tried =:= [] -> {ok, Member};
        _ -> in_line(Name, Start, Tried)
    end;
place(#{name := Name}, Id, _Child, Tried) ->
    in_line(Name, Id, Tried).

%% @private
%% @doc The first in line for this key, but for those.  Lines end after 16: then any other one.
-spec in_line(Name :: atom(), Key :: term(), Tried :: [holt_nif:member()]) ->
    {ok, holt_nif:member()} | {error, no_node_available}.
in_line(Name, Key, Tried) ->
    case holt_nif:child_line(Name, Key, length(Tried) + 1) of
        {invalid, _} ->
            first([]);
        Line ->
            case Line -- Tried of
                [] -> first([M || #{member := M, state := present} <- infos(Name, Tried)]);
                Left -> first(Left)
            end
    end.

-spec first([holt_nif:member()]) -> {ok, holt_nif:member()} | {error, no_node_available}.
first([Member | _]) -> {ok, Member};
first([]) -> {error, no_node_available}.

-spec by_module(module(), atom(), term(), holt_child:child(), [holt_nif:member()]) ->
    {ok, holt_nif:member()} | {error, term()}.
by_module(Module, Name, Id, Child, Tried) ->
    Infos = infos(Name, Tried),
    try
        holt_strategy:has_quorum(Module, Infos) andalso
            holt_strategy:choose(Module, Child#{id => Id}, Infos)
    of
        false ->
            {error, no_quorum};
        {error, Reason} ->
            {error, Reason};
        {ok, Chosen} = Answer ->
            case lists:member(Chosen, [M || #{member := M, state := present} <- Infos]) of
                true -> Answer;
                false -> {error, {bad_distribution, Module, Answer}}
            end;
        Other ->
            {error, {bad_distribution, Module, Other}}
    catch
        Class:Reason:Stack -> {error, {bad_distribution, Module, {Class, Reason, Stack}}}
    end.

%% @private
%% @doc What a module is told of the members.
-spec infos(Name :: atom(), Tried :: [holt_nif:member()]) -> [info()].
infos(Name, Tried) ->
    Present = holt_attributes:all(Name),
    {Voters, Others} = voters_and_others(Name, maps:keys(Present)),
    Members = lists:sort([{M, true} || M <- Voters] ++ [{M, false} || M <- Others]),
    [(info(Member, Present, Tried))#{voter => IsVoter} || {Member, IsVoter} <- Members].

%% With a list, all listed members vote, even those never seen.
-spec voters_and_others(atom(), Present :: Members) -> {Members, Members} when
    Members :: [holt_nif:member()].
voters_and_others(Name, Present) ->
    {ok, Members} = holt_members:load(Name),
    case holt_members:list(Members) of
        auto ->
            {Count, Incarnations, _} = holt_nif:voters(Name),
            Named = lists:usort(Incarnations),
            Unnamed = lists:duplicate(max(0, Count - length(Named)), {Name, undefined}),
            {Named ++ Unnamed, Present -- Named};
        List ->
            {lists:usort(List), []}
    end.

-spec info(Member, #{Member => holt_cluster:attributes()}, Tried :: [Member]) -> map() when
    Member :: holt_nif:member().
info(Member, Present, Tried) ->
    case Present of
        #{Member := #{weight := Weight} = Attributes} ->
            case Weight > 0 andalso not lists:member(Member, Tried) of
                true -> Attributes#{member => Member, state => present};
                false -> Attributes#{member => Member, state => leaving}
            end;
        _ ->
            #{member => Member, state => absent, weight => 0, labels => #{}}
    end.
