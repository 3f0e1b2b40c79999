%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Chooses the member for a child that has run before.
%%
%% The core makes one member responsible for a child.  It knows neither a user's strategy nor which
%% members are ready, so that member's keeper asks here, and may pass the child on.  The member that
%% was chosen does not ask the strategy again, so a child does not go round in circles.
%%
%% A move reads the record on its source once, for the placement.  If the child hands over no state,
%% the keeper then replaces only the state of that record, provided that it has not changed.  The
%% target does not place a child again while it is still ready for the offer that it has accepted.
-module(holt_placement).

-export([starts_here/4, may_wait/3, place/6, has_untried/4, can_decode/2]).
-export([takers/1, is_taker/2, actor/2, give/3]).
%% For other nodes
-export([can_decode/1]).

-export_type([place/0]).

%% The time of a strategy to choose, and of a node to say whether it can decode the arguments.
-define(CHOOSE_MS, 5000).
-define(DECODE_MS, 1000).
%% How long a child that fails here waits to learn whether the other members are ready.
-define(VERDICT_MS, 4000).

%% `to' has the terms of the offer, if the target is to agree first.  `wait' and `checking' last
%% until a fact or the members change; `later' for a moment.
-type place() ::
    here
    | {to, holt_nif:member() | line | here, none | {holt_readiness:need(), accepted()}}
    | {wait | checking | later | error, Reason :: term()}.
-type accepted() :: [holt_readiness:verdict()].

%% The child that is being placed.
-type job() :: #{
    name := atom(),
    config := holt_children:config(),
    id := term(),
    child := holt_child:child(),
    need := holt_readiness:need(),
    move := holt_child:move(),
    why := holt_lifecycle:why()
}.

-define(ANY, [ready, stopped, booting, failing, no_code]).

%% @doc Returns whether a child without a process can start here with no further question.
-spec starts_here(atom(), holt_child:state(), holt_child:child(), holt_child:move()) -> boolean().
starts_here(Name, State, Child, Move) ->
    Config = holt_children:config(Name),
    IsChosen = maps:get(to, Move, line) =:= {Name, node()},
    %% A booting member is chosen only on request, or for want of a booted one.  It also keeps a
    %% child that restarts at once, whose record still has the old process.
    IsOwn = IsChosen orelse (is_pid(State) andalso node(State) =:= node()),
    Accepted = [ready | [Verdict || IsOwn, [Verdict] <- last_tiers(Config)]],
    (IsChosen orelse not is_custom(Name)) andalso
        not holt_keepers:is_drained(Name) andalso not holt_child:is_packed(Child) andalso
        lists:member(holt_readiness:own(Config, holt_readiness:need(Config, Child)), Accepted).

%% @doc Returns whether {@link place/6} may have to wait for a strategy or for another node.
-spec may_wait(Name :: atom(), holt_lifecycle:why(), [holt_child:child()]) -> boolean().
may_wait(Name, Why, [Child]) when is_atom(Why), Why =/= rescue ->
    is_custom(Name) orelse holt_child:is_packed(holt_child:pack(Child));
may_wait(_Name, _Why, _Specs) ->
    true.

%% @doc Returns the place, and the profile of the process with the state size that it allows.  A
%% target that gets an offer is connected, and allows the full size.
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
    Job = job(Name, Id, Child, Move, Why),
    case choose(Why, Job) of
        {to, To, none} = Place -> {Place, fit(Profile, To, Job)};
        Other -> {Other, Profile}
    end;
place(_Name, _Id, Why, _Record, _Move, Profile) ->
    case holt_lifecycle:is_forced(Why) of
        true -> {{to, here, none}, Profile};
        false -> {{later, not_owner}, Profile}
    end.

-spec job(atom(), term(), holt_child:child(), holt_child:move(), holt_lifecycle:why()) -> job().
job(Name, Id, Child, Move, Why) ->
    Config = holt_children:config(Name),
    Need = holt_readiness:need(Config, Child),
    #{
        name => Name,
        config => Config,
        id => Id,
        child => Child,
        need => Need,
        move => Move,
        why => Why
    }.

%% On the last member nothing could take the state, and in a rush there is no time to take turns.  A
%% member that has chosen a target, or has begun to evacuate, had peers and may only be cut off.
-spec fit(Profile, holt_nif:member() | line, job()) -> Profile when
    Profile :: holt_handoff:profile().
fit(Profile, To, #{name := Name, child := Child, why := Why}) ->
    Fitted = Profile#{bytes_max := holt_transfer:bytes_max(Name, state_place(Why, To), Child)},
    MayBeLast = To =:= line andalso Why =/= evacuate,
    case MayBeLast andalso holt_nif:members(Name) =:= [{Name, node()}] of
        true -> maps:remove(postpones, Fitted#{ask := false});
        false when Why =:= rush -> maps:remove(probe, Fitted);
        false -> Fitted
    end.

%% A child that has to leave does so even if its target is cut off.  A state that is too large for
%% the record then waits on this member.
-spec state_place(holt_lifecycle:why(), holt_nif:member() | line) ->
    holt_nif:member() | line | here.
state_place(Why, {_, Node} = To) ->
    case holt_lifecycle:is_forced(Why) andalso not holt_remote:is_linked(Node) of
        true -> here;
        false -> To
    end;
state_place(_Why, line) ->
    line.

-spec choose(holt_lifecycle:why(), job()) -> place().
choose({request, {Name, Node}}, #{name := Name, child := Child}) when Node =:= node() ->
    case can_decode(Node, holt_child:pack(Child)) of
        true -> here;
        false -> {error, {no_code, Node}}
    end;
choose({request, {_, Node} = To}, #{need := Need, child := Child} = Job) ->
    HasCode = holt_readiness:ask_member(To, Need) =/= no_code,
    case HasCode andalso can_decode(Node, holt_child:pack(Child)) of
        true -> once_confirmed(to(To, ?ANY, Job), Job);
        false -> {error, {no_code, Node}}
    end;
choose(rush, Job) ->
    case next([], Job) of
        {ok, To} -> {to, To, none};
        {error, _} -> {to, line, none}
    end;
choose(Why, Job) when Why =:= sigterm; Why =:= evacuate; Why =:= stop ->
    %% A member that cannot start the child yet can still hold its state.  After SIGTERM a child
    %% that stayed could not hand over later, when the application that it needs has stopped.
    case best([[ready], [stopped, booting], [failing], [no_code]], Job) of
        {to, _, {_, [ready]}} = Offered -> Offered;
        {to, To, _} -> {to, To, none};
        {checking, _} = Checking -> Checking;
        {later, Refusal} when Why =:= sigterm -> {wait, Refusal};
        Stays when Why =:= sigterm -> Stays;
        _ -> {to, line, none}
    end;
choose(rescue, #{name := Name, need := {Function, _} = Need, move := Move} = Job) ->
    %% A child leaves a member that is to blame, also for one that it has tried.
    Excluded =
        case holt_readiness:own(holt_children:config(Name), Need) of
            ready -> holt_trials:excluded(Name, Function, Move);
            _Broken -> holt_trials:excluded(Name, Function, #{})
        end,
    case best_other(Excluded, Job) of
        {Stays, _} when Stays =/= checking -> return(holt_trials:home(Name, Move), Job);
        Place -> once_confirmed(Place, Job)
    end;
choose(Why, #{name := Name, config := Config, need := Need} = Job) ->
    Own = holt_readiness:verdict(Name, {Name, node()}, Need),
    case best(tiers(Why, Own, Config), Job) of
        {wait, _} when Why =:= start -> last_resort(Own, Job);
        Place -> once_confirmed(Place, Job)
    end.

%% If the job were parked until the verdict, the next start would come first, and may hang.
-spec best_other(Excluded :: [holt_nif:member()], job()) -> place().
best_other(Excluded, #{name := Name, config := Config} = Job) ->
    Try = fun() ->
        case best_of([[ready] | last_tiers(Config)], [{Name, node()} | Excluded], Job) of
            {checking, _} -> again;
            Place -> Place
        end
    end,
    Deadline = holt_deadline:new(?VERDICT_MS),
    holt_wait:until([holt_readiness:topic(Name)], Try, Deadline, {checking, members}).

%% @doc Returns whether a member that the child has not tried is ready for it.
-spec has_untried(Name :: atom(), Id :: term(), holt_child:child(), holt_child:move()) -> boolean().
has_untried(Name, Id, Child, Move) ->
    #{need := {Function, _}} = Job = job(Name, Id, Child, Move, rescue),
    element(1, best_other(holt_trials:excluded(Name, Function, Move), Job)) =:= to.

%% A member whose application does not run is good enough if this one is no better.
-spec tiers(holt_lifecycle:why(), holt_readiness:verdict() | unknown, holt_children:config()) ->
    [accepted()].
tiers(_Why, stopped, _Config) -> [[ready], [stopped]];
tiers(start, no_code, _Config) -> [[ready], [stopped]];
tiers(start, _Own, Config) -> [[ready] | last_tiers(Config)];
tiers(_Why, _Own, _Config) -> [[ready]].

%% A child that is down goes to a booting member if no booted one can take it, since that boot may
%% be waiting for it.  A named process waits for its application.
-spec last_tiers(holt_children:config()) -> [accepted()].
last_tiers(#{names := none}) -> [[stopped]];
last_tiers(#{}) -> [].

%% No other member can take a child that is down, so it starts here if there is any hope.
-spec last_resort(holt_readiness:verdict() | unknown, job()) -> place().
last_resort(Own, #{child := Child} = Job) when Own =:= ready; Own =:= failing; Own =:= stopped ->
    case holt_child:is_packed(Child) of
        true -> unplaced(no_code, Job);
        false -> here_if_allowed(Job)
    end;
last_resort(Own, Job) ->
    unplaced(Own, Job).

-spec here_if_allowed(job()) -> place().
here_if_allowed(#{name := Name, id := Id, child := Child}) ->
    case ask_strategy(Name, Id, fun() -> holt_distribution:choose_self(Name, Id, Child) end) of
        {error, Refusal} -> {later, Refusal};
        _ -> here
    end.

%% A child that starts nowhere waits where it has failed first, if that member still takes it.
-spec return(Home :: holt_nif:member(), job()) -> place().
return({Name, Node}, #{name := Name}) when Node =:= node() ->
    here;
return(Home, #{name := Name, need := Need} = Job) ->
    case is_taker(Name, Home) andalso holt_readiness:verdict(Name, Home, Need) of
        ready -> once_confirmed(to(Home, [ready], Job), Job);
        unknown -> {checking, Home};
        _ -> here
    end.

-spec unplaced(holt_readiness:verdict() | unknown, job()) -> place().
unplaced(booting, #{need := {_, Apps}}) ->
    {wait, {not_started, Apps}};
unplaced(_NoCode, #{name := Name, need := {Function, _}}) ->
    ok = holt_reports:cannot_run(Name, Function),
    {wait, no_node_available}.

%% A child that was taken over may still run on its former member.
-spec once_confirmed(place(), job()) -> place().
once_confirmed({to, To, _} = Place, #{name := Name, id := Id, move := Move}) ->
    case is_map_key(to, Move) orelse holt_nif:child_may_move(Name, Id) =:= true of
        true -> Place;
        false -> {later, {moving, To}}
    end;
once_confirmed(Place, _Job) ->
    Place.

%% The first member, in the order of the distribution, whose verdict is in the best possible tier.
%% If that is this member and a better one was passed over, the child waits for that one.
-spec best([accepted()], job()) -> place().
best(Tiers, Job) ->
    best_of(Tiers, [], Job).

-spec best_of([accepted()], Excluded :: [holt_nif:member()], job()) -> place().
best_of([], _Excluded, _Job) ->
    {wait, no_node_available};
best_of([Accepted | Lower], Excluded, Job) ->
    case best(Accepted, Excluded, Job) of
        {wait, no_node_available} -> best_of(Lower, Excluded, Job);
        Place -> Place
    end.

-spec best(accepted(), Unable :: [holt_nif:member()], job()) -> place().
best(Accepted, Unable, #{name := Name, child := Child, need := Need} = Job) ->
    case next(Unable, Job) of
        {ok, {_, Node} = Member} ->
            %% A member that cannot be asked gets a child only if that has to go somewhere.
            {Verdict, Terms} =
                case holt_readiness:verdict(Name, Member, Need) of
                    unlinked when map_get(why, Job) =/= balance -> {ready, none};
                    Known -> {Known, {Need, Accepted}}
                end,
            case lists:member(Verdict, Accepted) andalso can_decode(Node, holt_child:pack(Child)) of
                true when Member =/= {Name, node()} -> {to, Member, Terms};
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

-spec to(holt_nif:member(), accepted(), job()) -> place().
to({_, Node} = Member, Accepted, #{need := Need}) ->
    case holt_remote:is_linked(Node) of
        true -> {to, Member, {Need, Accepted}};
        false -> {to, Member, none}
    end.

%% Where a child belongs does not depend on this node's connections.  Where it can leave for does.
-spec next(Unable :: [holt_nif:member()], job()) -> {ok, holt_nif:member()} | {error, term()}.
next(Unable, #{name := Name, config := #{distribution := Distribution}, why := Why} = Job) ->
    Choose =
        case holt_distribution:is_module(Distribution) of
            true -> fun(Skipped) -> by_strategy(Skipped, Job) end;
            false -> fun(Skipped) -> by_share(Skipped, Job) end
        end,
    case Why =:= balance orelse Why =:= start of
        true -> Choose(Unable);
        false -> holt_reach:for_move(Name, Choose, Unable)
    end.

-spec by_strategy(Unable :: [holt_nif:member()], job()) ->
    {ok, holt_nif:member()} | {error, term()}.
by_strategy(Unable, #{name := Name, id := Id, child := Child} = Job) ->
    case ask_strategy(Name, Id, fun() -> holt_distribution:choose(Name, Id, Child, Unable) end) of
        built_in -> by_share(Unable, Job);
        failed -> holt_distribution:in_line(Name, Id, Unable);
        Answer -> Answer
    end.

%% A snapshot may hold a child record of an entity.  That is no part of a member's share, as the
%% entity's next request activates it by hash.
-spec by_share(Unable :: [holt_nif:member()], job()) ->
    {ok, holt_nif:member()} | {error, no_node_available}.
by_share(Unable, #{name := Name, config := Config, id := Id, child := Child}) ->
    case {holt_child:is_entity(Child), holt_shares:choose(Config, Id) -- Unable} of
        {false, [Member]} -> {ok, Member};
        _ -> holt_distribution:in_line(Name, Id, Unable)
    end.

%% A strategy that fails keeps no child down.
-spec ask_strategy(Name :: atom(), Id :: term(), fun(() -> term())) ->
    {ok, holt_nif:member()} | {error, term()} | built_in | failed.
ask_strategy(Name, Id, Ask) ->
    try is_custom(Name) andalso holt_deadline:within(Ask, ?CHOOSE_MS) of
        false -> built_in;
        {ok, {error, {bad_distribution, _, Why}}} -> strategy_failed(Name, Id, Why);
        {ok, Answer} -> Answer;
        timeout -> strategy_failed(Name, Id, timeout)
    catch
        exit:Why -> strategy_failed(Name, Id, Why)
    end.

-spec strategy_failed(Name :: atom(), Id :: term(), Why :: term()) -> failed.
strategy_failed(Name, Id, Why) ->
    ok = holt_reports:child(Name, Id, {bad_strategy, Why}, #{}),
    failed.

-spec is_custom(Name :: atom()) -> boolean().
is_custom(Name) ->
    holt_distribution:is_module(map_get(distribution, holt_children:config(Name))).

%% @doc Returns the members that are present and take children, or will once the others leave.
-spec takers(Name :: atom()) -> [holt_nif:member()].
takers(Name) ->
    [Member || {Member, _, Weight, Said} <- members(Name), Weight > 0 orelse stands_by(Said)].

%% A booting member of an entity type has no weight while a booted one has.
-spec stands_by(Said :: binary()) -> boolean().
stands_by(Said) ->
    holt_attributes:is_booting(Said) andalso holt_attributes:status(Said) =:= able.

-spec is_taker(Name :: atom(), holt_nif:member() | here) -> boolean().
is_taker(Name, Member) ->
    case lists:keyfind(Member, 1, members(Name)) of
        {_, _, Weight, _} -> Weight > 0;
        false -> false
    end.

-spec members(Name :: atom()) -> [{holt_nif:member(), holt_nif:actor(), integer(), binary()}].
members(Name) ->
    case holt_nif:children_members(Name) of
        {invalid, _} -> [];
        Members -> Members
    end.

%% @doc Gives a child without a process to a member, or to the next one in line.
-spec give(Name :: atom(), Id :: term(), holt_nif:member() | line) ->
    {ok, holt_nif:seq()} | {error, not_found | exists} | holt_nif:invalid().
give(Name, Id, To) ->
    holt_nif:child_give(Name, Id, actor(Name, To)).

%% @doc Returns the actor of a present member, or else 0, which stands for the next one in line.
-spec actor(Name :: atom(), holt_nif:member() | line) -> holt_nif:actor() | 0.
actor(Name, To) ->
    case lists:keyfind(To, 1, members(Name)) of
        {_, Actor, _, _} -> Actor;
        false -> 0
    end.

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
            holt_remote:rpc(Node, ?MODULE, can_decode, [Child], ?DECODE_MS) =/= false
    catch
        exit:_NoAnswer -> true
    end.
