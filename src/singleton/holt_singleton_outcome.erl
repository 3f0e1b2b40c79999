%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers that a singleton has finished, for as long as any node has it in its tree.  There
%% is one server per singleton and node.
%%
%% A singleton has finished if it has exited by itself, without a crash, and is not to be restarted.
%% The servers tell each other, and a start asks them all, as that news may still be on its way.
-module(holt_singleton_outcome).

-behaviour(gen_server).

-export([start_link/1, greet/1, starting/1, finished/2, has_finished/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(data, {
    config :: holt_singleton_sup:config(),
    has_finished = false :: boolean(),
    %% The last that was heard of the local child.
    last = starting :: starting | {exited, Reason :: term()}
}).

-spec start_link(holt_singleton_sup:config()) -> gen_server:start_ret().
start_link(#{outcome := Server} = Config) ->
    gen_server:start_link({local, Server}, ?MODULE, Config, [{hibernate_after, 1000}]).

%% @doc Has the peers say whether the singleton has finished.  It is a step of the singleton's tree,
%% after the instance that knows the members.
-spec greet(holt_singleton_sup:config()) -> ignore.
greet(Config) ->
    ok = tell(nodes(), hello, Config),
    ignore.

%% @doc Notes that the start function is about to run on this node.
-spec starting(holt_singleton_sup:config()) -> ok.
starting(#{outcome := Server}) ->
    gen_server:cast(Server, starting).

%% @doc Notes that the child of a lease has exited by itself.
-spec finished(holt_singleton_sup:config(), Reason :: term()) -> ok.
finished(#{outcome := Server}, Reason) ->
    gen_server:call(Server, {finished, Reason}, infinity).

%% @doc Returns whether the singleton is not to start again.  A release may make it permanent.
-spec has_finished(holt_singleton_sup:config()) -> boolean().
has_finished(#{child := #{restart := permanent}}) ->
    false;
has_finished(#{outcome := Server, name := Name}) ->
    Peers = holt_elsewhere:candidates(Name),
    Answers = holt_elsewhere:ask(Peers, gen_server, call, [Server, has_finished]),
    lists:keymember(true, 2, Answers) orelse gen_server:call(Server, has_finished, infinity).

%% @private
-spec init(holt_singleton_sup:config()) -> {ok, #data{}}.
init(Config) ->
    %% In a stop, the last messages of the keeper are handled first.
    _ = process_flag(trap_exit, true),
    ok = net_kernel:monitor_nodes(true),
    {ok, #data{config = Config}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, term(), #data{}}.
handle_call(has_finished, _From, #data{has_finished = HasFinished} = Data) ->
    {reply, HasFinished, Data};
handle_call({finished, Reason}, _From, Data) ->
    {reply, ok, finish_if(is_final(Reason, Data), Data)};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(starting, Data) ->
    {noreply, Data#data{last = starting}};
handle_cast({exited, _Reason} = Exit, Data) ->
    {noreply, Data#data{last = Exit}};
handle_cast({ended, _Keeper}, #data{last = {exited, Reason}} = Data) ->
    {noreply, finish_if(is_final(Reason, Data), Data)};
handle_cast({ended, Keeper}, #data{config = Config, has_finished = false} = Data) ->
    _ = spawn_link(fun() -> ask_other_members(Keeper, Config) end),
    {noreply, Data};
handle_cast({hello, Node}, #data{config = Config, has_finished = true} = Data) ->
    ok = tell([Node], finished, Config),
    {noreply, Data};
handle_cast({finished, Node}, #data{config = #{name := Name}} = Data) ->
    {noreply, finish_if(lists:member(Node, holt_elsewhere:candidates(Name)), Data)};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({nodeup, Node}, Data) ->
    handle_cast({hello, Node}, Data);
handle_info(_Message, Data) ->
    {noreply, Data}.

%% On a node that stops, a link may have carried `shutdown' to the child.
-spec is_final(Reason :: term(), #data{}) -> boolean().
is_final(_Reason, #data{config = #{child := #{restart := permanent}}}) -> false;
is_final(shutdown, _Data) -> element(1, init:get_status()) =/= stopping;
is_final(Reason, _Data) -> holt_error:is_orderly(Reason).

-spec finish_if(boolean(), #data{}) -> #data{}.
finish_if(true, #data{config = Config, has_finished = false} = Data) ->
    ok = tell(nodes(), finished, Config),
    Data#data{has_finished = true};
finish_if(_IsFinal, Data) ->
    Data.

%% A full connection suspends the sender, so another process then waits for it.
-spec tell([node()], hello | finished, holt_singleton_sup:config()) -> ok.
tell(Nodes, Tag, #{outcome := Server}) ->
    Message = {'$gen_cast', {Tag, node()}},
    Tell = fun(Node) ->
        case erlang:send({Server, Node}, Message, [noconnect, nosuspend]) of
            nosuspend -> spawn(erlang, send, [{Server, Node}, Message, [noconnect]]);
            _SentOrLost -> ok
        end
    end,
    lists:foreach(Tell, Nodes).

%% The child has moved or failed over to this node, which ignores it.  The others saw its record
%% when they started, and so have not been asked.  The record has ended once the keeper has exited.
-spec ask_other_members(Keeper :: pid(), holt_singleton_sup:config()) -> term().
ask_other_members(Keeper, #{name := Name, id := Id, child := Child}) ->
    Monitor = monitor(process, Keeper),
    receive
        {'DOWN', Monitor, process, Keeper, _} -> ok
    end,
    ok = holt_causal:note_own(Name),
    Start = {holt_singleton_sup, start_child, [Id]},
    holt_orders:start(Name, Id, Child#{start := Start, static => true}).
