%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Restarts a copy from a minority that has missed the map writes of a lost node.
%%
%% A child that a member starts without a majority is <em>provisional</em>.  When the netsplit
%% heals, it normally loses to the copy that the majority has served.  If that copy's node is lost
%% first, the provisional one wins, and would overwrite the newer state in the maps with its own.
%% The maps show this: the heal brings writes of a node that is still lost.  The provisional copies
%% then stop as duplicates.  A child that also runs on the other side goes on there, and the
%% successors of the others read the maps again.
%%
%% Until that is decided, the other side sends them no request.  It waits for {@link await_peer/2}
%% before a call by id, and for {@link holt_admission} before it shows their names.  A member that
%% looks new may have joined the minority, so it is checked like one that returns.
-module(holt_provisional).

-export([add/2, is_pending/2, has_any/1, needs_review/1, review/2, has_absent/1]).
-export([await_peer/2, needs_checks/1, add_checked/2, remove_checked/2, is_checked/2]).
%% For other nodes
-export([await/3]).

%% A peer that has not decided by then gets its requests in any case.
-define(LIMIT_MS, 30000).
%% In a partial netsplit a peer may never see all members that this one does.
-define(GREET_MS, 3000).
%% How long a review waits for a peer, and for the keepers.
-define(ASK_MS, 2000).

%% The members that were absent when the provisional children started, and the maps' versions of the
%% writers on their nodes.
-record(loss, {absent = [] :: [holt_nif:actor()], writes = #{} :: writes()}).

-type writes() :: #{{Map :: atom(), holt_nif:actor()} => non_neg_integer()}.
-type row() :: {Id :: term(), Keeper :: pid()}.
-type config() :: holt_children:config().

%% @doc Notes the calling keeper's child, which it is about to start, if that is provisional.
-spec add(Name :: atom(), Id :: term()) -> ok.
add(Name, Id) ->
    #{provisional := Table} = Config = holt_children:config(Name),
    try
        not has_majority(Name) andalso map_size((current_loss(Config))#loss.writes) > 0 andalso
            ets:insert(Table, {Id, self()})
    of
        _ -> ok
    catch
        %% The table ends with its instance.
        error:badarg -> ok
    end.

%% A member that has joined a minority has lost no member itself, and so may have had no review.  Of
%% keepers that get here together the first counts, since its child may have missed later writes.
-spec current_loss(config()) -> #loss{}.
current_loss(#{name := Name} = Config) ->
    case holt_keepers:fact(Config, loss) of
        #loss{absent = [_ | _]} = Loss ->
            Loss;
        Empty ->
            {Present, Absent} = members(Name),
            Writes = writes(lost_nodes([], Present, Absent)),
            First = #loss{absent = maps:keys(Absent), writes = Writes},
            _ = Absent =/= #{} andalso holt_keepers:swap_fact(Config, loss, Empty, First),
            loss(Config)
    end.

%% @doc Returns whether a child is provisional, and a review is about to decide on it.
-spec is_pending(Name :: atom(), Id :: term()) -> boolean().
is_pending(Name, Id) ->
    needs_review(Name) andalso ets:member(map_get(provisional, holt_children:config(Name)), Id).

-spec has_any(Name :: atom()) -> boolean().
has_any(Name) ->
    Size = ets:info(map_get(provisional, holt_children:config(Name)), size),
    is_integer(Size) andalso Size > 0.

-spec needs_review(Name :: atom()) -> boolean().
needs_review(Name) ->
    has_any(Name) andalso has_majority(Name).

%% @doc Returns whether a member is lost.  One that has stopped is not.
-spec has_absent(Name :: atom()) -> boolean().
has_absent(Name) ->
    {_Present, Absent} = members(Name),
    map_size(Absent) > 0.

-spec has_majority(Name :: atom()) -> boolean().
has_majority(Name) ->
    case holt_nif:census(Name) of
        {Voters, Present} when is_integer(Voters) -> 2 * Present > Voters;
        {invalid, _} -> false
    end.

%%--------------------------------------------------------------------
%% The review

%% @doc Waits until the maps have caught up with the lost nodes, and then decides on the provisional
%% children.  Runs in a task of the scheduler, which admits no start meanwhile.
-spec review(Name :: atom(), JustLost :: [node()]) -> ok.
review(Name, JustLost) ->
    Config = holt_children:config(Name),
    %% A member that comes during the wait may confirm claims, and have writes that the maps lack.
    %% So the claims are read before the members.
    {Open, Decided} = lists:partition(fun(Row) -> is_open(Name, Row) end, rows(Config)),
    {Survivors, Missing} = members(Name),
    ok = holt_causal:catch_up(lost_nodes(JustLost, Survivors, Missing), maps:values(Survivors)),
    {Present, Absent} = members(Name),
    Writes = writes(lost_nodes(JustLost, Present, Absent)),
    Before = loss(Config),
    case has_missed(Before, Present, Writes) of
        true -> restart(Open ++ Decided, returned(Name, Before), Config);
        false -> lists:foreach(fun(Row) -> remove(Config, Row) end, Decided)
    end,
    Now = #loss{absent = maps:keys(Absent), writes = Writes},
    case has_any(Name) of
        true -> holt_keepers:set_fact(Config, loss, extend(Before, Now));
        false -> holt_keepers:set_fact(Config, loss, Now)
    end.

-spec returned(Name :: atom(), #loss{}) -> [holt_nif:member()].
returned(Name, #loss{absent = Absent}) ->
    [
        Member
     || #{actors := Actors} <- [holt_nif:info(Name)],
        #{actor := Actor, member := Member, sight := Sight} <- Actors,
        Sight =/= absent andalso lists:member(Actor, Absent)
    ].

%% A member that has returned may be lost again before its claims are restored.
-spec extend(#loss{}, #loss{}) -> #loss{}.
extend(#loss{absent = Earlier, writes = Known}, #loss{absent = Absent, writes = Writes}) ->
    #loss{absent = lists:usort(Earlier ++ Absent), writes = maps:merge(Writes, Known)}.

-spec rows(config()) -> [row()].
rows(#{provisional := Table}) ->
    try
        ets:tab2list(Table)
    catch
        error:badarg -> []
    end.

%% Returns whether the child runs, and a former owner may yet restore its claim or be lost again.
-spec is_open(Name :: atom(), row()) -> boolean().
is_open(Name, {Id, _Keeper}) ->
    case holt_nif:child_get(Name, Id) of
        {here, _, _, _, _, _, false} -> holt_keepers:process(Name, Id) =/= [];
        _ -> false
    end.

-spec members(Name :: atom()) -> {Present :: Members, Absent :: Members} when
    Members :: #{holt_nif:actor() => node()}.
members(Name) ->
    All = [Actor || #{actors := Actors} <- [holt_nif:info(Name)], Actor <- Actors],
    {Absent, Present} = lists:partition(fun(#{sight := Sight}) -> Sight =:= absent end, All),
    Nodes = fun(Actors) ->
        maps:from_list([{Actor, Node} || #{actor := Actor, member := {_, Node}} <- Actors])
    end,
    {Nodes(Present), Nodes(Absent)}.

%% A node that has restarted under its name is both absent and present.
-spec lost_nodes(JustLost :: [node()], Present :: map(), Absent :: map()) -> [node()].
lost_nodes(JustLost, Present, Absent) ->
    lists:usort(JustLost ++ (lists:usort(maps:values(Absent)) -- maps:values(Present))).

%% A node whose supervisor alone has stopped goes on writing.
-spec writes(Lost :: [node()]) -> writes().
writes(Lost) ->
    Unreachable = [Node || Node <- Lost, not holt_remote:is_linked(Node)],
    maps:from_list([
        {{Map, Actor}, Seq}
     || Map <- holt_causal:maps(),
        #{actors := Actors} <- [holt_nif:info(Map)],
        #{actor := Actor, member := {_, Node}, version := Seq} <- Actors,
        lists:member(Node, Unreachable)
    ]).

-spec loss(config()) -> #loss{}.
loss(Config) ->
    case holt_keepers:fact(Config, loss) of
        none -> #loss{};
        Loss -> Loss
    end.

%% Unless a member has returned, late writes come only from `holtd', and are no reason to restart
%% children that have run since.  A writer that is not known has joined the other side.
-spec has_missed(#loss{}, Present :: map(), writes()) -> boolean().
has_missed(#loss{absent = Absent, writes = Known}, Present, Writes) ->
    IsNewer = fun({Writer, Seq}) -> Seq > maps:get(Writer, Known, 0) end,
    maps:with(Absent, Present) =/= #{} andalso lists:any(IsNewer, maps:to_list(Writes)).

%% Only a keeper writes its record, since it could otherwise overwrite the change with its process.
%% A child therefore stays provisional until its keeper has answered.  The next review asks again.
-spec restart([row()], Returned :: [holt_nif:member()], config()) -> ok.
restart([], _Returned, _Config) ->
    ok;
restart(Rows, Returned, #{name := Name} = Config) ->
    Copies = maps:from_list(lists:flatmap(fun copies_on/1, Returned)),
    Ask = fun({Id, Keeper} = Row, Requests) ->
        Asked = gen_server:send_request(Keeper, {stale, maps:get(Id, Copies, here)}, Row, Requests),
        _ = holt_keepers:hurry(Name, Id, Keeper),
        Asked
    end,
    Requests = lists:foldl(Ask, gen_server:reqids_new(), Rows),
    remove_answered(Requests, holt_deadline:new(?ASK_MS), Config).

%% Returns the children that have a keeper on a member.  Their copies there have the newer state.
-spec copies_on(holt_nif:member()) -> [{Id :: term(), holt_nif:member()}].
copies_on({Peer, Node} = Member) ->
    try
        case holt_route:find(Node, holt_deadline:new(?ASK_MS)) of
            false -> [];
            Remote -> [{Id, Member} || {Id, _, _} <- Remote(holt_keepers, all, [Peer])]
        end
    catch
        exit:_StoppedOrNoConnection -> []
    end.

-spec remove_answered(gen_server:request_id_collection(), holt_deadline:deadline(), config()) -> ok.
remove_answered(Requests, Deadline, Config) ->
    case gen_server:receive_response(Requests, {abs, Deadline}, true) of
        {_AnswerOrExit, Row, Left} ->
            ok = remove(Config, Row),
            remove_answered(Left, Deadline, Config);
        _NoneLeftOrTimeout ->
            ok
    end.

-spec remove(config(), row()) -> ok.
remove(#{provisional := Table}, Row) ->
    try ets:delete_object(Table, Row) of
        true -> ok
    catch
        error:badarg -> ok
    end.

%%--------------------------------------------------------------------
%% The other side

%% @doc Lets calls by id go to a member.  Runs in the scheduler.
-spec add_checked(holt_nif:member(), config()) -> ok.
add_checked(Member, #{name := Name} = Config) ->
    ok = holt_keepers:set_fact(Config, checked_members, lists:usort([Member | checked(Config)])),
    holt_wait:wake_all(Name).

%% @doc Makes members that are lost need another check.  Runs in the scheduler.
-spec remove_checked([holt_nif:member()], config()) -> ok.
remove_checked(Members, Config) ->
    holt_keepers:set_fact(Config, checked_members, checked(Config) -- Members).

%% @doc Returns whether peers may run provisional children.  Without maps there are none.
-spec needs_checks(Name :: atom()) -> boolean().
needs_checks(Name) ->
    not holt_fenced:is_fenced(Name) andalso holt_causal:maps() =/= [].

%% @doc Returns false while a peer may run provisional children.
-spec is_checked(holt_nif:member(), config()) -> boolean().
is_checked(Member, #{name := Name} = Config) ->
    lists:member(Member, [{Name, node()} | checked(Config)]) orelse not needs_checks(Name).

-spec checked(config()) -> [holt_nif:member()].
checked(Config) ->
    case holt_keepers:fact(Config, checked_members) of
        none -> [];
        Members -> Members
    end.

%% @doc Waits until a member that has arrived has decided on its provisional children, and this
%% member has its records.
-spec await_peer(Name :: atom(), holt_nif:member()) -> ok.
await_peer(Name, {Peer, Node}) ->
    Deadline = holt_deadline:new(?LIMIT_MS),
    {Present, _Absent} = members(Name),
    try
        Remote = holt_route:find(Node, Deadline),
        Remote =/= false andalso Remote(?MODULE, await, [Peer, maps:keys(Present), ?LIMIT_MS])
    of
        {Actor, Seq} when is_integer(Seq) ->
            _ = holt_replica:wait(Name, {reached, Node, Actor, Seq}, holt_deadline:left(Deadline)),
            ok;
        _UnreachableOrStopped ->
            ok
    catch
        exit:_EarlierReleaseOrNoConnection -> ok
    end.

%% @private
%% The other side counts towards a majority only when its members have greeted and answered.
-spec await(Name :: atom(), OtherSide :: [holt_nif:actor()], Ms :: pos_integer()) ->
    {holt_nif:actor(), non_neg_integer()} | holt_nif:invalid().
await(Name, OtherSide, Ms) ->
    Deadline = holt_deadline:new(Ms),
    HasMet = fun() -> OtherSide -- maps:keys(element(1, members(Name))) =:= [] orelse again end,
    IsDecided = fun() -> not needs_review(Name) orelse again end,
    case has_any(Name) of
        true ->
            _ = holt_deadline:poll(HasMet, holt_deadline:new(?GREET_MS), false),
            _ = holt_replica:barrier(Name, holt_deadline:left(Deadline)),
            _ = holt_deadline:poll(IsDecided, Deadline, false),
            holt_nif:version(Name);
        false ->
            holt_nif:version(Name)
    end.
