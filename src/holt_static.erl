%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a supervisor's static children in line with the option `children' of its members.
%%
%% After each change of members, every member looks at the static children that it owns.  A child
%% stays as it is while any member lists its specification, so mixed releases do not flap.
-module(holt_static).

-export([start/2]).

%% The pause after a change, and before another look at a child that is out of date.
-define(PAUSE_MS, 200).
-define(AGAIN_MS, 1000).
-define(ASK_MS, 5000).

-type listed() :: {Id :: term(), holt_child:child()}.

%% @doc Starts the process, which ends with the root.  The scheduler sends it `members'.
-spec start(Root :: pid(), Name :: atom()) -> ok.
start(Root, Name) ->
    _ = spawn(fun() ->
        Registered = holt_atom:derive("holt.", Name, ".static"),
        _ = [unregister(Registered) || is_pid(whereis(Registered))],
        true = register(Registered, self()),
        _ = monitor(process, Root),
        loop(Name, [], ?PAUSE_MS)
    end),
    ok.

-spec loop(atom(), Logged :: [term()], timeout()) -> ok.
loop(Name, Logged, Ms) ->
    receive
        members -> loop(Name, Logged, ?PAUSE_MS);
        {'DOWN', _, process, _, _} -> ok
    after Ms ->
        Results =
            try
                review(Name, Logged)
            catch
                %% A member has not answered, or the supervisor is stopping.
                error:_ -> [again | [{unlisted, Id} || Id <- Logged]]
            end,
        Unlisted = [Id || {unlisted, Id} <- Results],
        case lists:member(again, Results) of
            true -> loop(Name, Unlisted, ?AGAIN_MS);
            false -> loop(Name, Unlisted, infinity)
        end
    end.

-spec review(atom(), Logged :: [term()]) -> [ok | again | {unlisted, Id :: term()}].
review(Name, Logged) ->
    Own = listed({Name, node()}),
    case static_children(Name, Own) of
        [] ->
            [];
        Children ->
            ok = holt_orders:await_ready(Name),
            %% A daemon has an even actor, and lists nothing.
            Peers = [
                Member
             || {Member, Actor, _, _} <- holt_nif:children_members(Name), Actor rem 2 =:= 1
            ],
            Listed = Own ++ lists:flatmap(fun listed/1, lists:sort(Peers) -- [{Name, node()}]),
            [review(Name, Child, Listed, Logged) || Child <- Children]
    end.

-spec review(atom(), {term(), holt_nif:child_state(), holt_child:child()}, [listed()], [term()]) ->
    ok | again | {unlisted, Id :: term()}.
review(Name, {Id, Owner, Child}, Listed, Logged) ->
    Versions = [Version || {Of, Version} <- Listed, Of =:= Id],
    Current = maps:with([start, restart, shutdown, type, modules], Child),
    case {lists:member(Current, Versions), Owner, Versions} of
        {true, _, _} ->
            ok;
        {false, here, [New | _]} ->
            Text = "its child ~ts is restarted, because no member lists its specification any more",
            ok = holt_reports:log(notice, Name, Text, [Id]),
            _ = holt_orders:replace(Name, Id, New#{static => true}),
            again;
        {false, here, []} ->
            unlisted(Name, Id, lists:member(Id, Logged));
        {false, present, []} ->
            ok;
        _ ->
            again
    end.

%% A termination would also end the child on the other side of a netsplit, which may list it.
-spec unlisted(atom(), term(), IsLogged :: boolean()) -> again | {unlisted, Id :: term()}.
unlisted(Name, Id, IsLogged) ->
    {Voters, Present} = holt_nif:census(Name),
    case holt_children:config(Name) of
        #{unlisted_children := stop} when 2 * Present > Voters ->
            ok = holt_reports:log(
                notice, Name, "its child ~ts is stopped, because no member lists it any more", [Id]
            ),
            _ = holt_orders:give(Name, Id, stop),
            again;
        #{unlisted_children := stop} ->
            again;
        #{unlisted_children := keep} ->
            Text =
                "its child ~ts keeps running, although no member lists it any more. Stop it with "
                "terminate_child/2, or set the option unlisted_children to stop",
            _ = IsLogged orelse holt_reports:log(warning, Name, Text, [Id]),
            {unlisted, Id}
    end.

%% Release 0.2.0 does not mark static children, so those that this member lists count too.
-spec static_children(atom(), [listed()]) -> [{term(), holt_nif:child_state(), holt_child:child()}].
static_children(Name, Own) ->
    Add = fun(Id, Owner, Value, Acc) ->
        IsListed = lists:keymember(Id, 1, Own),
        [
            {Id, Owner, Child}
         || IsListed orelse binary:match(Value, <<"$holt">>) =/= nomatch,
            {_, Child} <- [holt_child:decode(Value)],
            IsListed orelse is_map_key(static, Child)
        ] ++ Acc
    end,
    holt_child:fold(Name, Add, []).

%% Release 0.2.0 has both functions too.
-spec listed(holt_nif:member()) -> [listed()].
listed({Name, Node}) ->
    #{children := Specs} = erpc:call(Node, holt_children, config, [Name], ?ASK_MS),
    Parse = fun(Spec) -> erpc:call(Node, holt_child, new, [Spec, #{ids => unique}], ?ASK_MS) end,
    [{Id, Child} || Spec <- Specs, {ok, Id, Child} <- [Parse(Spec)]].
