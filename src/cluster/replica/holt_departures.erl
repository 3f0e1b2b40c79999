%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stands in for the goodbye of a member that has left, but is killed or halts before its end.
%% Its peers would otherwise count its vote, as they do after a crash.
%%
%% A member that begins to linger announces that.  A peer that then loses its connection evicts it,
%% as soon as no other member vouches for it.  A netsplit looks the same, so the peer does that only
%% on a side with at least half of the voters.  No other side has a majority then.
-module(holt_departures).

-behaviour(gen_server).

-export([announce/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(LOOK_MS, 50).
%% A member that is still present after this time has lost only one connection.
-define(WATCH_MS, 10000).

%% The members whose nodes are no longer connected.
-type data() :: [{Instance :: atom(), holt_nif:actor(), holt_deadline:deadline()}].

%% @doc Notifies the peers of an instance that this member has left.  Returns their nodes.
-spec announce(Name :: atom()) -> [node()].
announce(Name) ->
    View = holt_view:all(Name),
    Peers = [Member || #{member := Member, sight := connected} <- View],
    _ = [
        holt_send:post({?MODULE, Node}, {has_left, Instance, Actor, node()}, [noconnect])
     || #{actor := Actor, sight := self} <- View, {Instance, Node} <- Peers
    ],
    [Node || {_, Node} <- Peers].

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, data()}.
init([]) ->
    {ok, []}.

%% @private
-spec handle_call(term(), gen_server:from(), data()) -> {reply, {error, unsupported}, data()}.
handle_call(_Request, _From, Lost) ->
    {reply, {error, unsupported}, Lost}.

%% @private
-spec handle_cast(term(), data()) -> {noreply, data()}.
handle_cast(_Message, Lost) ->
    {noreply, Lost}.

%% @private
%% The other node's server stops after its goodbyes.  A monitor would dial a node that has gone.
-spec handle_info(term(), data()) -> {noreply, data()}.
handle_info({has_left, Name, Actor, Node}, Lost) when is_atom(Name), is_atom(Node) ->
    case lists:member(Node, nodes(connected)) of
        true ->
            _ = monitor(process, {?MODULE, Node}, [{tag, {lost, Name, Actor}}]),
            {noreply, Lost};
        false ->
            {noreply, add(Name, Actor, Lost)}
    end;
handle_info({{lost, Name, Actor}, _Monitor, process, _, noconnection}, Lost) ->
    {noreply, add(Name, Actor, Lost)};
handle_info(look, Lost) ->
    Present = lists:filter(fun(Member) -> look(Member) =:= again end, Lost),
    _ = Present =/= [] andalso erlang:send_after(?LOOK_MS, self(), look),
    {noreply, Present};
handle_info(_Message, Lost) ->
    {noreply, Lost}.

-spec add(Instance :: atom(), holt_nif:actor(), data()) -> data().
add(Name, Actor, Lost) ->
    _ = Lost =:= [] andalso erlang:send_after(?LOOK_MS, self(), look),
    [{Name, Actor, holt_deadline:new(?WATCH_MS)} | Lost].

-spec look({Instance :: atom(), holt_nif:actor(), holt_deadline:deadline()}) -> again | done.
look({Name, Actor, Deadline}) ->
    Found = [Of || #{actor := Its} = Of <- holt_view:others(Name), Its =:= Actor],
    case {Found, holt_deadline:left(Deadline)} of
        {[#{sight := absent, member := Member}], _} ->
            _ = has_half(Name) andalso holt_nif:evict(Name, Member),
            done;
        {[_Present], Ms} when Ms > 0 ->
            again;
        _GoneOrAlive ->
            done
    end.

-spec has_half(Instance :: atom()) -> boolean().
has_half(Name) ->
    case holt_nif:census(Name) of
        {Voters, Present} when is_integer(Voters) -> 2 * Present >= Voters;
        {invalid, _} -> false
    end.
