%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes a load from {@link holt_store_map} wait for the last save of its key, as
%% {@link holt_store_map_quorum} decides.
%%
%% One process per entity type asks the peers for the loads.  It has one request under way to each
%% peer, and the keys that gather meanwhile share the next.
-module(holt_store_map_loads).

-behaviour(gen_server).

-export([await_last_save/3, announce_stray/3]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).
%% For peers
-export([versions/2]).

%% The most keys that wait for one peer.
-define(WAITING_MAX, 50000).

-type handle() :: #{name := atom(), loads := atom(), timeout := integer(), atom() => term()}.
-type peer() :: holt_store_map_peers:peer().
-type version() :: holt_store_map_quorum:version().
%% The load gets `{Alias, Peer, Version | failed}'.
-type question() :: {Alias :: reference(), holt_store:key()}.

-record(data, {
    map :: atom(),
    ms :: pos_integer(),
    %% The peers with a request under way, and the questions for the next one.
    waiting = #{} :: #{peer() => {Count :: non_neg_integer(), [question()]}}
}).

%% @doc Waits until this node's replica has the last save of a key.
-spec await_last_save(handle(), holt_store:key(), holt_deadline:deadline()) ->
    ok | {error, replica_behind}.
await_last_save(#{loads := Table} = Handle, Key, Deadline) ->
    case holt_store_map_trust:is_trusted(Table, Key) of
        true ->
            ok;
        false ->
            Ask = fun() -> ask_peers(Handle, Key, Deadline) end,
            Answers = holt_deadline:poll(Ask, Deadline, late),
            await_versions(Answers, Handle, Key, Deadline)
    end.

-spec await_versions(#{peer() => version()} | late, handle(), holt_store:key(), integer()) ->
    ok | {error, replica_behind}.
await_versions(late, _Handle, _Key, _Deadline) ->
    {error, replica_behind};
await_versions(Answers, #{name := Map, loads := Table}, Key, Deadline) ->
    Try = fun() ->
        Own = version(Map, Key),
        IsAhead = fun(Theirs) -> holt_store_map_quorum:is_behind(Own, Theirs) end,
        case lists:any(IsAhead, maps:values(Answers)) of
            true -> again;
            false -> holt_store_map_trust:loaded(Table, Key)
        end
    end,
    Topics = [holt_events:topic(Map, Key), holt_events:topic(Map, {deleted, Key})],
    holt_wait:until(Topics, Try, Deadline, {error, replica_behind}).

%% After `again' the peers that have failed to answer may have gone.
-spec ask_peers(handle(), holt_store:key(), holt_deadline:deadline()) ->
    #{peer() => version()} | again.
ask_peers(#{name := Map, loads := Server} = Handle, Key, Deadline) ->
    {Reachable, Unreachable} = holt_store_map_peers:by_reach(Map),
    Met = lists:usort(Reachable ++ Unreachable ++ holt_store_map_trust:known_peers(Server)),
    Peers = [joiner || holt_store_map_peers:may_miss_joiner(Handle, Met)] ++ Met,
    IsEnough = fun(Answers) ->
        holt_store_map_quorum:has_heard_enough(Peers, Reachable, version(Map, Key), Answers)
    end,
    case IsEnough(#{}) of
        true ->
            #{};
        false ->
            Alias = monitor(process, Server, [{alias, demonitor}]),
            ok = gen_server:cast(Server, {ask, Reachable, {Alias, Key}}),
            Answers = collect(Alias, length(Reachable), IsEnough, #{}, Deadline),
            true = demonitor(Alias, [flush]),
            ok = flush(Alias),
            Answers
    end.

-spec collect(reference(), Pending :: non_neg_integer(), IsEnough, Answers, integer()) ->
    Answers | again
when
    IsEnough :: fun((Answers) -> boolean()),
    Answers :: #{peer() => version()}.
collect(_Alias, 0, _IsEnough, _Answers, _Deadline) ->
    again;
collect(Alias, Pending, IsEnough, Answers, Deadline) ->
    receive
        {Alias, _Peer, failed} ->
            collect(Alias, Pending - 1, IsEnough, Answers, Deadline);
        {Alias, Peer, Version} ->
            More = Answers#{Peer => Version},
            case IsEnough(More) of
                true -> More;
                false -> collect(Alias, Pending - 1, IsEnough, More, Deadline)
            end;
        {'DOWN', Alias, process, _, _} ->
            again
    after holt_deadline:left(Deadline) -> again
    end.

-spec flush(Alias :: reference()) -> ok.
flush(Alias) ->
    receive
        {Alias, _, _} -> flush(Alias)
    after 0 -> ok
    end.

%% @doc Makes the next load of a key ask the peers, on this node and on these.  Their connections
%% may be full, so another process sends.
-spec announce_stray(Map :: atom(), holt_store:key(), [node()]) -> ok.
announce_stray(Map, Key, Nodes) ->
    Server = holt_store_map_trust:table(Map),
    Message = {stray, Key},
    _ = [spawn(erlang, send, [{Server, Node}, Message, [noconnect]]) || Node <- Nodes],
    holt_store_map_trust:add_stray(Map, Key).

%% @doc Returns this replica's versions.  It raises if the map has stopped.
-spec versions(Map :: atom(), [holt_store:key()]) -> [version()].
versions(Map, Keys) ->
    Versions = [version(Map, Key) || Key <- Keys],
    true = holt_nif:is_open(Map),
    Versions.

%% A delete writes the tombstone first, so this reads it last.
-spec version(Map :: atom(), holt_store:key()) -> version().
version(Map, Key) ->
    State =
        case holt_read:entry(Map, Key) of
            {ok, {Token, _Due, _Data}} when is_integer(Token) -> Token;
            _ -> none
        end,
    {State, holt_store_map_tombstones:token(Map, Key)}.

%%--------------------------------------------------------------------
%% The process

-spec start_link(handle()) -> gen_server:start_ret().
start_link(#{loads := Name} = Handle) ->
    gen_server:start_link({local, Name}, ?MODULE, Handle, []).

%% @private
-spec init(handle()) -> {ok, #data{}}.
init(#{name := Map, loads := Table, timeout := Ms}) ->
    ok = holt_store_map_trust:new_table(Table),
    {ok, #data{map = Map, ms = Ms}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({ask, Peers, Question}, Data) ->
    {noreply, lists:foldl(fun(Peer, Next) -> add(Peer, Question, Next) end, Data, Peers)};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({{asked, Peer}, _Monitor, process, _, _}, #data{waiting = Waiting} = Data) ->
    case maps:take(Peer, Waiting) of
        {{0, []}, Others} -> {noreply, Data#data{waiting = Others}};
        {{_Count, Questions}, _} -> {noreply, start_request(Peer, Questions, Data)}
    end;
handle_info({stray, Key}, #data{map = Map} = Data) when is_binary(Key) ->
    ok = holt_store_map_trust:add_stray(Map, Key),
    {noreply, Data};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% A request that is under way may have been answered before the key's last save.
-spec add(peer(), question(), #data{}) -> #data{}.
add(Peer, Question, #data{waiting = Waiting} = Data) ->
    case Waiting of
        #{Peer := {?WAITING_MAX, _}} ->
            ok = answer(Peer, [{Question, failed}]),
            Data;
        #{Peer := {Count, Questions}} ->
            Data#data{waiting = Waiting#{Peer := {Count + 1, [Question | Questions]}}};
        #{} ->
            start_request(Peer, [Question], Data)
    end.

-spec start_request(peer(), [question()], #data{}) -> #data{}.
start_request({_Actor, Member} = Peer, Questions, #data{ms = Ms, waiting = Waiting} = Data) ->
    Request = fun() ->
        Keys = [Key || {_Alias, Key} <- Questions],
        answer(Peer, lists:zip(Questions, ask_versions(Member, Keys, Ms)))
    end,
    _ = spawn_opt(Request, [{monitor, [{tag, {asked, Peer}}]}]),
    Data#data{waiting = Waiting#{Peer => {0, []}}}.

-spec ask_versions(holt_nif:member(), [holt_store:key()], Ms :: pos_integer()) ->
    [version() | failed].
ask_versions({Name, Node}, Keys, Ms) ->
    try
        holt_remote:rpc(Node, ?MODULE, versions, [Name, Keys], Ms)
    catch
        exit:_NoAnswer -> [failed || _ <- Keys]
    end.

-spec answer(peer(), [{question(), version() | failed}]) -> ok.
answer(Peer, Answers) ->
    lists:foreach(fun({{Alias, _Key}, Answer}) -> Alias ! {Alias, Peer, Answer} end, Answers).
