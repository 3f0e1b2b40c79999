%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc This node's queue of casts to the entities of one type.
%%
%% A plain message could arrive just as its entity is passivated, and be lost.  So a worker delivers
%% each cast as a call with `retry', one at a time per id.  A sender's later call waits behind its
%% casts.
-module(holt_entity_casts).

-behaviour(gen_server).

-export([cast/3, flush/3]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(WORKERS_MAX, 256).
%% Beyond this many casts, a sender waits until its own is delivered, for at most ?WAIT_MS.
-define(QUEUED_MAX, 10000).
-define(WAIT_MS, 5000).
-define(DELIVER, #{timeout => 60000, retry => true, confirm => false}).

%% In the dictionary of a process that has sent a cast.
-define(SENT, '$holt_entity_casts').

-type entry() :: {cast, Message :: term()} | {notify, gen_server:from()}.

-record(data, {
    config :: holt_entity_config:config(),
    queues = #{} :: #{Id :: term() => queue:queue(entry())},
    %% The ids that wait for a worker.
    ready = queue:new() :: queue:queue(term()),
    workers = #{} :: #{pid() => Id :: term()},
    count = 0 :: non_neg_integer()
}).

-spec cast(holt_entity_config:config(), Id :: term(), Message :: term()) -> ok.
cast(#{casts := Server} = Config, Id, Message) ->
    _ = put(?SENT, true),
    Request = gen_server:send_request(Server, {cast, Id, Message}),
    case gen_server:receive_response(Request, ?WAIT_MS) of
        %% The type is stopping on this node, and the sender may be one of its entities.
        {error, _} -> deliver(Config, Id, Message, maps:put(timeout, ?WAIT_MS, ?DELIVER));
        _QueuedOrTimeout -> ok
    end.

%% @doc Waits for the caller's earlier casts to this id, and returns what is left of `Ms'.
-spec flush(holt_entity_config:config(), Id :: term(), Ms) -> Ms | timeout when
    Ms :: non_neg_integer().
flush(#{casts := Server}, Id, Ms) ->
    case get(?SENT) of
        undefined ->
            Ms;
        true ->
            Deadline = holt_deadline:new(Ms),
            case gen_server:receive_response(gen_server:send_request(Server, {flush, Id}), Ms) of
                timeout -> timeout;
                _ -> holt_deadline:left(Deadline)
            end
    end.

-spec deliver(holt_entity_config:config(), term(), term(), holt_entity_call:options()) -> ok.
deliver(#{name := Name} = Config, Id, Message, Options) ->
    case holt_entity_call:request(Config, Id, {cast, Message}, Options) of
        {ok, _} -> ok;
        %% The entity has logged it.
        {exit, {crashed, _}} -> ok;
        {_, Why} -> holt_entity_log:dropped(Name, Id, 1, Why)
    end.

-spec start_link(holt_entity_config:config()) -> gen_server:start_ret().
start_link(#{casts := Server} = Config) ->
    gen_server:start_link({local, Server}, ?MODULE, Config, []).

%% @private
-spec init(holt_entity_config:config()) -> {ok, #data{}}.
init(Config) ->
    _ = process_flag(trap_exit, true),
    {ok, #data{config = Config}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, ok, #data{}} | {noreply, #data{}}.
handle_call({cast, Id, Message}, From, #data{count = Count} = Data) ->
    Next = dispatch(push(Id, {cast, Message}, Data#data{count = Count + 1})),
    case Count < ?QUEUED_MAX of
        true -> {reply, ok, Next};
        false -> {noreply, push(Id, {notify, From}, Next)}
    end;
handle_call({flush, Id}, From, #data{queues = Queues} = Data) when is_map_key(Id, Queues) ->
    {noreply, push(Id, {notify, From}, Data)};
handle_call({flush, _Id}, _From, Data) ->
    {reply, ok, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({'EXIT', Pid, _}, #data{workers = Workers} = Data) when is_map_key(Pid, Workers) ->
    {Id, Rest} = maps:take(Pid, Workers),
    {noreply, dispatch(advance(Id, Data#data{workers = Rest, count = Data#data.count - 1}))};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(_Reason, Data) ->
    drain(holt_deadline:new(?WAIT_MS), Data).

-spec drain(holt_deadline:deadline(), #data{}) -> ok.
drain(_Deadline, #data{count = 0}) ->
    ok;
drain(Deadline, #data{config = #{name := Name}, queues = Queues, workers = Workers} = Data) ->
    Left = holt_deadline:left(Deadline),
    receive
        {'$gen_call', From, Request} when Left > 0 ->
            case handle_call(Request, From, Data) of
                {reply, ok, Next} ->
                    ok = gen_server:reply(From, ok),
                    drain(Deadline, Next);
                {noreply, Next} ->
                    drain(Deadline, Next)
            end;
        {'EXIT', _, _} = Exit when Left > 0 ->
            {noreply, Next} = handle_info(Exit, Data),
            drain(Deadline, Next)
    after Left ->
        Queued = [Id || {Id, Queue} <- maps:to_list(Queues), {cast, _} <- queue:to_list(Queue)],
        maps:foreach(
            fun(Id, All) -> holt_entity_log:dropped(Name, Id, length(All), node_stops) end,
            maps:groups_from_list(fun(Id) -> Id end, maps:values(Workers) ++ Queued)
        )
    end.

-spec push(term(), entry(), #data{}) -> #data{}.
push(Id, Entry, #data{queues = Queues, ready = Ready} = Data) ->
    case Queues of
        #{Id := Queue} ->
            Data#data{queues = Queues#{Id := queue:in(Entry, Queue)}};
        #{} ->
            Data#data{queues = Queues#{Id => queue:from_list([Entry])}, ready = queue:in(Id, Ready)}
    end.

%% Notifies the senders that waited for the cast that was just delivered.
-spec advance(term(), #data{}) -> #data{}.
advance(Id, #data{queues = Queues, ready = Ready} = Data) ->
    case queue:out(map_get(Id, Queues)) of
        {{value, {notify, From}}, Rest} ->
            ok = gen_server:reply(From, ok),
            advance(Id, Data#data{queues = Queues#{Id := Rest}});
        {{value, _Cast}, _} ->
            Data#data{ready = queue:in(Id, Ready)};
        {empty, _} ->
            Data#data{queues = maps:remove(Id, Queues)}
    end.

-spec dispatch(#data{}) -> #data{}.
dispatch(#data{config = Config, queues = Queues, ready = Ready, workers = Workers} = Data) ->
    case map_size(Workers) < ?WORKERS_MAX andalso queue:out(Ready) of
        {{value, Id}, Waiting} ->
            {{value, {cast, Message}}, Rest} = queue:out(map_get(Id, Queues)),
            Pid = spawn_link(fun() -> deliver(Config, Id, Message, ?DELIVER) end),
            Next = Data#data{queues = Queues#{Id := Rest}, workers = Workers#{Pid => Id}},
            dispatch(Next#data{ready = Waiting});
        _ ->
            Data
    end.
