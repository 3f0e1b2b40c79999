%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Chooses the member for a child that has run before.
%%
%% The core makes one member responsible for a child.  It knows neither a user's strategy nor which
%% members are ready, so that member's keeper asks here, and may pass the child on.  The member that
%% was chosen does not ask the strategy again, so a child does not go round in circles.
-module(holt_placement).

-include("../child/holt_if.hrl").

-export([starts_here/3, place/6, give/3, takers/1, can_decode/2]).
%% For other nodes
-export([has_code/1, can_decode/1]).

-export_type([place/0]).

%% The time of a strategy to choose, and of a node to say whether it can decode the arguments.
-define(CHOOSE_MS, 5000).
-define(DECODE_MS, 1000).

%% `to' has the terms of the offer, if the target is to agree first.  `wait' and `checking' last
%% until a fact or the members change; `later' for a moment.
-type place() ::
    here
    | {to, holt_nif:member() | line | here, none | {holt_readiness:need(), accepted()}}
    | {wait | checking | later | error, Reason :: term()}.
-type accepted() :: [holt_readiness:verdict()].

-define(ANY, [ready, stopped, booting, failing, no_code]).

%% @doc Returns whether a child without a process can start here with no further question.
-spec starts_here(Name :: atom(), holt_child:child(), holt_child:move()) -> boolean().
starts_here(Name, Child, Move) ->
    #{distribution := Distribution} = Config = holt_children:config(Name),
    IsChosen = maps:get(to, Move, line) =:= {Name, node()},
    (IsChosen orelse not holt_distribution:is_module(Distribution)) andalso
        not holt_keepers:is_drained(Name) andalso not holt_child:is_packed(Child) andalso
        holt_readiness:may_retry(Config, holt_readiness:need(Config, Child)).

%% @doc Returns the place, and the profile of the process with the state size that it allows.
-spec place(atom(), term(), holt_lifecycle:why(), Record :: tuple() | none, Move, Profile) ->
    {place(), Profile}
when
    Move :: holt_child:move(),
    Profile :: holt_handoff:profile().
place(_Name, _Id, balance, _Record, _Move, #{stays := true} = Profile) ->
    {here, Profile};
place(_Name, _Id, Why, _Record, _Move, #{awaited := true} = Profile) when Why =/= rush ->
    {{checking, handoff}, Profile};
place(Name, Id, Why, {here, _, Child}, Move, Profile) when Why =/= conflict, Why =/= replace ->
    Need = holt_readiness:need(holt_children:config(Name), Child),
    Job = #{name => Name, id => Id, child => Child, need => Need, move => Move, why => Why},
    case choose(Why, Job) of
        {to, To, _} = Place ->
            IsAlone = holt_nif:members(Name) =:= [{Name, node()}],
            Fitted = Profile#{bytes_max := holt_transfer:bytes_max(Name, To, Child)},
            IsAsked = not IsAlone andalso map_get(ask, Profile),
            IsProbed = IsAsked =/= false andalso Why =/= rush,
            {Place, maps:without([probe || not IsProbed], Fitted#{ask := IsAsked})};
        Other ->
            {Other, Profile}
    end;
place(_Name, _Id, Why, _Record, _Move, Profile) ->
    {?IF(holt_lifecycle:is_forced(Why), {to, here, none}, {later, not_owner}), Profile}.

-spec choose(holt_lifecycle:why(), map()) -> place().
choose({request, {_, Node} = To}, #{name := Name, need := Need, child := Child} = Job) ->
    Verdict = To =/= {Name, node()} andalso holt_readiness:ask(Name, To, Need),
    case Verdict =/= no_code andalso can_decode(Node, holt_child:pack(Child)) of
        true when Verdict =:= false -> here;
        true -> once_confirmed(to(To, ?ANY, Job), Job);
        false -> {error, {no_code, Node}}
    end;
choose(rush, #{name := Name, id := Id}) ->
    {to, hd([To || {ok, To} <- [holt_distribution:in_line(Name, Id, [])]] ++ [line]), none};
choose(Why, Job) when Why =:= sigterm; Why =:= evacuate; Why =:= stop ->
    %% A member that cannot start the child yet can still hold its state.  After SIGTERM a child that
    %% stayed could not hand over later, when the application that it needs has stopped.
    case best([[ready], [stopped, booting], [failing], [no_code]], Job) of
        {to, To, {_, [ready]}} -> to(To, [ready], Job);
        {to, To, _} -> {to, To, none};
        {checking, _} = Checking -> Checking;
        Stays when Why =:= sigterm -> Stays;
        _ -> {to, line, none}
    end;
choose(rescue, #{name := Name, need := Need, move := Move} = Job) ->
    case {holt_readiness:own(holt_children:config(Name), Need), holt_trials:tried(Name, Move)} of
        {ready, all} -> here;
        {ready, Tried} -> rescue(Tried, Job);
        {_Broken, _} -> rescue([], Job)
    end;
choose(Why, #{name := Name, need := Need} = Job) ->
    Own = holt_readiness:verdict(Name, {Name, node()}, Need),
    IsDown = Why =:= start,
    Tiers = [[ready]] ++ [[stopped] || Own =:= stopped orelse (IsDown andalso Own =:= no_code)],
    case best(Tiers, Job) of
        {wait, _} when IsDown, (Own =:= ready orelse Own =:= failing orelse Own =:= stopped) ->
            ?IF(not holt_child:is_packed(map_get(child, Job)), here, unplaced(no_code, Job));
        {wait, _} when IsDown -> unplaced(Own, Job);
        Place ->
            once_confirmed(Place, Job)
    end.

-spec rescue(Tried :: [holt_nif:member()], map()) -> place().
rescue(Tried, #{name := Name} = Job) ->
    case best([[ready]], Job#{excluded => [{Name, node()} | Tried]}) of
        {Stays, _} when Stays =/= checking -> here;
        Place -> once_confirmed(Place, Job)
    end.

-spec unplaced(holt_readiness:verdict(), map()) -> place().
unplaced(booting, #{need := {_, Apps}}) ->
    {wait, {not_started, Apps}};
unplaced(_NoCode, #{name := Name, need := {Function, _}}) ->
    ok = holt_reports:cannot_run(Name, Function),
    {wait, no_node_available}.

%% A child that was taken over may still run on its former member.
-spec once_confirmed(place(), map()) -> place().
once_confirmed({to, To, _} = Place, #{name := Name, id := Id, move := Move}) ->
    IsSure = is_map_key(to, Move) orelse holt_nif:child_may_move(Name, Id) =:= true,
    ?IF(IsSure, Place, {later, {moving, To}});
once_confirmed(Place, _Job) ->
    Place.

%% The first member, in the order of the distribution, whose verdict is in the best possible tier.
%% If that is this member and a better one was passed over, the child waits for that one.
-spec best([accepted()], map()) -> place().
best([], _Job) ->
    {wait, no_node_available};
best([Accepted | Lower], Job) ->
    case best(Accepted, maps:get(excluded, Job, []), Job) of
        {wait, no_node_available} -> best(Lower, Job);
        Place -> Place
    end.

-spec best(accepted(), Unable :: [holt_nif:member()], map()) -> place().
best(Accepted, Unable, #{name := Name, id := Id, child := Child, need := Need} = Job) ->
    case next(Name, Id, Child, Unable) of
        {ok, {_, Node} = Member} ->
            %% A member that cannot be asked gets a child only if that has to go somewhere.
            Verdict =
                case holt_readiness:verdict(Name, Member, Need) of
                    unlinked when map_get(why, Job) =/= balance -> ready;
                    Known -> Known
                end,
            case lists:member(Verdict, Accepted) andalso can_decode(Node, holt_child:pack(Child)) of
                true when Member =/= {Name, node()} -> to(Member, Accepted, Job);
                true when Unable =:= [] -> here;
                true -> {wait, passed_over};
                false when Verdict =:= unknown -> {checking, Member};
                false -> best(Accepted, [Member | Unable], Job)
            end;
        {error, Reason} when Reason =:= no_node_available; Unable =/= [] ->
            {wait, no_node_available};
        {error, Reason} ->
            {later, Reason}
    end.

-spec to(holt_nif:member(), accepted(), map()) -> place().
to({_, Node} = Member, Accepted, #{name := Name, need := Need}) ->
    IsPaced = holt_remote:is_linked(Node) andalso holt_readiness:is_current(Name, Member),
    {to, Member, ?IF(IsPaced, {Need, Accepted}, none)}.

%% A strategy that fails keeps no child down.
-spec next(atom(), term(), holt_child:child(), Unable :: [holt_nif:member()]) ->
    {ok, holt_nif:member()} | {error, term()}.
next(Name, Id, Child, Unable) ->
    Ask = fun() -> holt_distribution:choose(Name, Id, Child, Unable) end,
    IsCustom = holt_distribution:is_module(map_get(distribution, holt_children:config(Name))),
    try IsCustom andalso holt_deadline:within(Ask, ?CHOOSE_MS) of
        false -> holt_distribution:in_line(Name, Id, Unable);
        {ok, {error, {bad_distribution, _, Why}}} -> fall_back(Name, Id, Unable, Why);
        {ok, Answer} -> Answer;
        timeout -> fall_back(Name, Id, Unable, timeout)
    catch
        exit:Why -> fall_back(Name, Id, Unable, Why)
    end.

-spec fall_back(atom(), term(), [holt_nif:member()], Why :: term()) ->
    {ok, holt_nif:member()} | {error, no_node_available}.
fall_back(Name, Id, Unable, Why) ->
    ok = holt_reports:child(Name, Id, {bad_strategy, Why}, #{}),
    holt_distribution:in_line(Name, Id, Unable).

%% @doc Returns the members that are present and take children.
-spec takers(Name :: atom()) -> [holt_nif:member()].
takers(Name) ->
    Members = holt_nif:children_members(Name),
    [Member || is_list(Members), {Member, _, Weight, _} <- Members, Weight > 0].

%% @doc It does not run here, and is that member's from now on.
-spec give(Name :: atom(), Id :: term(), holt_nif:member() | line) ->
    {ok, holt_nif:seq()} | {error, not_found | exists} | holt_nif:invalid().
give(Name, Id, To) ->
    Members = To =/= line andalso holt_nif:children_members(Name),
    case is_list(Members) andalso lists:keyfind(To, 1, Members) of
        {_, Actor, _, _} -> holt_nif:child_give(Name, Id, Actor);
        false -> holt_nif:child_give(Name, Id, 0)
    end.

%% @doc Returns whether this node can load a module.  Members of release 0.2.0 ask this.
-spec has_code(module()) -> boolean().
has_code(Module) ->
    code:ensure_loaded(Module) =:= {module, Module}.

%% @doc Return whether this VM can decode the arguments of the child.
-spec can_decode(holt_child:child()) -> boolean().
can_decode(Child) ->
    not holt_child:is_packed(holt_child:unpack(Child)).

%% @doc Ask a node the same about a result of {@link holt_child:pack/1}.  A node that does not
%% answer counts as able.
-spec can_decode(node(), holt_child:child()) -> boolean().
can_decode(Node, Child) ->
    try
        not holt_child:is_packed(Child) orelse not holt_remote:is_linked(Node) orelse
            erpc:call(Node, ?MODULE, can_decode, [Child], ?DECODE_MS) =/= false
    catch
        error:_ -> true
    end.
