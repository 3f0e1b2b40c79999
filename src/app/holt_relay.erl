%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes the calls and casts of C programs to named processes, entities and singletons.
%%
%% Each program has one proxy process, which serves its requests in order and exits after it.
%%
%% The daemon fails every request that is unanswered when the relay exits, so a stopping relay
%% answers them first.  By then the instances have said goodbye, and the daemon turns to other
%% members.  A request that no process has got ends in `not_ready', which the program repeats.
%%
%% The daemon sends a request here if it is for a key of a names instance, unless a program holds
%% the key or no relay can be used.  An entity type is a names instance, and a free key of the
%% default instance may be the id of a singleton.  The daemon prefers the node that took the
%% program's earlier sends, then the holder's node.
%%
%% ```
%%   {probe, Daemon}                 {holt_relay, Pid}; follows a monitor on the name
%%   {probe_entities, Daemon}        holt_relay_entities; precedes a probe
%%   {request, Program, Tag, Operation, Instance, Key, Hints, Message}
%%                                   {Tag, Result}, unless Tag is none
%%   {entity, Program, Tag, Type, Id, {call | cast, Request}, Options}
%%                                   {Tag, Result}
%%   {cancel, Program, Tag}          no answer
%%   {received, Receipt}             no answer
%% '''
%%
%% `Operation' is `call', `send' or `groups', which asks whether the instance is a plain registry.
%% Its result is `{ok, Reply}', `{exited, Reason}', `not_found', `not_ready', `no_groups', `timeout'
%% or `finished'.
%%
%% `Hints' is `IsKnown' or `#{is_known => IsKnown, timeout => Ms}'.  `IsKnown' says that the daemon
%% has the key, and turns `not_found' into `not_ready'.  The timeout lets an entity refuse a call in
%% time, and ends a call to a finished singleton with `finished'.  A relay of 0.5.0 takes the map
%% for `false', so it gets one only where `IsKnown' does not matter.  It does not answer
%% `probe_entities', and so gets no entity request.
%%
%% An entity request's `Options' is a map of `timeout', `retry', `confirm', `is_repeat' and
%% `ticket'.  The ticket is the request's deadline and a reference that the daemon makes of its
%% number and the program's pid.  The result is `{ok, Receipt, Reply}', `{exited, Failure}',
%% `{outcome_unknown, Why}', `timeout', `lost', `not_ready', `no_entity_type' or `bad_id'.
%%
%% The entity may forget a receipt only when no further attempt can come.  The relay cannot know
%% that its answer will arrive, so the daemon sends `received' once it has the answer.  After a
%% repeat, `Receipt' is `none', and the receipt stays until it expires.
-module(holt_relay).

-behaviour(gen_server).

-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([code_change/3]).
%% For spawn
-export([proxy/1, caller/4, entity_caller/5]).

%% Less than the default timeout of a program.
-define(CASTS_MS, 3000).
%% What a connection has kept during a netsplit arrives within this time of the first heartbeat.
-define(RESUME_MS, 100).
%% Calls that are under way get the first time from the start of the node's stop, and at least the
%% second from the relay's.
-define(STOP_MS, 10000).
-define(STOP_MS_MIN, 5000).

-type proxies() :: #{Program :: pid() => Proxy :: pid()}.
-type from() :: {Program :: pid(), Tag :: term()}.
%% A daemon of release 0.5.0 sends only `is_known'.
-type hints() :: boolean() | #{is_known := boolean(), timeout := non_neg_integer()}.
-type operation() :: {call, holt_remote:timeout_ms()} | send | groups.
-type caller() :: {caller | entity_caller, Arguments :: [term()]}.
-type on_crash() :: fun((Reason :: term()) -> result()).
-type result() ::
    {ok | exited, term()}
    | not_found
    | not_ready
    | no_groups
    | cancelled
    | finished
    | holt_relay_entity:result().

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 1000}]).

%% @private
-spec init([]) -> {ok, proxies()}.
init([]) ->
    _ = process_flag(trap_exit, true),
    ok = holt_call:set_relaying(true),
    {ok, #{}}.

%% @private
-spec handle_call(term(), gen_server:from(), proxies()) -> {reply, {error, unsupported}, proxies()}.
handle_call(_Request, _From, Proxies) ->
    {reply, {error, unsupported}, Proxies}.

%% @private
-spec handle_cast(term(), proxies()) -> {noreply, proxies()}.
handle_cast(_Message, Proxies) ->
    {noreply, Proxies}.

%% @private
-spec handle_info(term(), proxies()) -> {noreply, proxies()} | {stop, term(), proxies()}.
handle_info({probe, Daemon}, Proxies) when is_pid(Daemon) ->
    _ = erlang:send(Daemon, {?MODULE, self()}, [noconnect]),
    {noreply, Proxies};
handle_info({probe_entities, Daemon}, Proxies) when is_pid(Daemon) ->
    _ = erlang:send(Daemon, holt_relay_entities, [noconnect]),
    {noreply, Proxies};
handle_info({request, Program, _, _, _, _, _, _} = Request, Proxies) when is_pid(Program) ->
    {noreply, pass_on(Program, Request, Proxies)};
handle_info({entity, Program, _, _, _, _, _} = Request, Proxies) when is_pid(Program) ->
    {noreply, pass_on(Program, Request, Proxies)};
handle_info({received, Receipt}, Proxies) ->
    ok = holt_relay_entity:acknowledge(Receipt),
    {noreply, Proxies};
handle_info({cancel, Program, Tag}, Proxies) when is_map_key(Program, Proxies) ->
    map_get(Program, Proxies) ! {cancel, Tag},
    {noreply, Proxies};
handle_info({'DOWN', _, process, Program, _}, Proxies) when is_map_key(Program, Proxies) ->
    map_get(Program, Proxies) ! stop,
    {noreply, maps:remove(Program, Proxies)};
%% The daemon monitors only the relay, and has to learn that a request will get no answer.
handle_info({'EXIT', _Proxy, Reason}, Proxies) when Reason =/= normal ->
    {stop, Reason, Proxies};
handle_info(_Message, Proxies) ->
    {noreply, Proxies}.

%% @private
-spec terminate(term(), proxies()) -> ok.
terminate(shutdown, Proxies) when map_size(Proxies) > 0 ->
    ok = holt_call:set_relaying(false),
    maps:foreach(fun(_Program, Proxy) -> Proxy ! close end, Proxies),
    Daemons = [node(Program) || Program <- maps:keys(Proxies)],
    ok = await_proxies(Proxies, stop_deadline(holt_node_stop:began_ms())),
    %% The answers to the daemons and the casts to other nodes must leave before the VM halts.
    ok = holt_goodbye:await_sent(Daemons ++ nodes()),
    await_proxies(#{}, holt_deadline:new(0));
terminate(_Reason, _Proxies) ->
    ok.

-spec stop_deadline(BeganMs :: integer() | none) -> holt_deadline:deadline().
stop_deadline(none) -> holt_deadline:new(?STOP_MS);
stop_deadline(BeganMs) -> max(BeganMs + ?STOP_MS, holt_deadline:new(?STOP_MS_MIN)).

%% A busy daemon reads a goodbye late, so requests may still come.
-spec await_proxies(proxies(), holt_deadline:deadline()) -> ok.
await_proxies(Proxies, Deadline) ->
    Ms =
        case map_size(Proxies) of
            0 -> 0;
            _ -> holt_deadline:left(Deadline)
        end,
    receive
        Message -> await_proxies(while_stopping(Message, Proxies), Deadline)
    after Ms -> ok
    end.

-spec while_stopping(Message :: term(), proxies()) -> proxies().
while_stopping({request, Program, Tag, _, _, _, _, _}, Proxies) when is_pid(Program) ->
    ok = answer({Program, Tag}, not_ready),
    Proxies;
while_stopping({entity, Program, Tag, _, _, _, _}, Proxies) when is_pid(Program) ->
    ok = answer({Program, Tag}, not_ready),
    Proxies;
while_stopping({'EXIT', Pid, _Reason}, Proxies) ->
    maps:filter(fun(_Program, Proxy) -> Proxy =/= Pid end, Proxies);
while_stopping(Message, Proxies) ->
    {noreply, Next} = handle_info(Message, Proxies),
    Next.

%% @private
-spec code_change(term(), proxies(), term()) -> {ok, proxies()}.
code_change(_OldVersion, Proxies, _Extra) ->
    {ok, Proxies}.

-spec pass_on(Program :: pid(), Request :: tuple(), proxies()) -> proxies().
pass_on(Program, Request, Proxies) ->
    Proxy =
        case Proxies of
            #{Program := Known} ->
                Known;
            #{} ->
                _ = monitor(process, Program),
                proc_lib:spawn_link(?MODULE, proxy, [Program])
        end,
    Proxy ! Request,
    Proxies#{Program => Proxy}.

%% @private
-spec proxy(Program :: pid()) -> ok.
proxy(Program) ->
    receive
        {request, Program, Tag, Operation, Instance, Name, Hints, Message} ->
            {IsKnown, Ms} = read_hints(Hints),
            Result =
                case serve(with_timeout(Operation, Ms), Instance, Name, {Program, Tag}, Message) of
                    %% The daemon's replica and this one are about to agree.
                    not_found when IsKnown =:= true -> not_ready;
                    not_found -> unless_stopping(Instance);
                    Other -> Other
                end,
            ok = answer({Program, Tag}, Result),
            ?MODULE:proxy(Program);
        {entity, Program, Tag, Type, Id, Operation, Options} ->
            From = {Program, Tag},
            ok = answer(From, serve_entity(Type, Id, Operation, Options, From)),
            ?MODULE:proxy(Program);
        %% Only `stop' cancels a call that is under way.
        End when End =:= stop; End =:= close ->
            ok;
        _Late ->
            ?MODULE:proxy(Program)
    after 1000 -> proc_lib:hibernate(?MODULE, proxy, [Program])
    end.

%% The supervisor closes before the registry, and only its records show a process that is moving.
-spec unless_stopping(Instance :: atom()) -> not_found | not_ready.
unless_stopping(Instance) ->
    case holt_nif:is_open(holt_parts:supervisor(Instance)) of
        true -> not_found;
        false -> not_ready
    end.

-spec read_hints(hints()) -> {IsKnown :: boolean(), holt_remote:timeout_ms()}.
read_hints(#{is_known := IsKnown, timeout := Ms}) -> {IsKnown, Ms};
read_hints(IsKnown) -> {IsKnown, holt_deadline:timeout_ms(infinity)}.

-spec with_timeout(call | send | groups, holt_remote:timeout_ms()) -> operation().
with_timeout(call, Ms) -> {call, Ms};
with_timeout(Operation, _Ms) -> Operation.

-spec answer(from(), result()) -> ok.
answer({_Program, Tag}, Result) when Tag =:= none; Result =:= cancelled ->
    ok;
answer({Program, Tag}, Result) ->
    _ = erlang:send(Program, {Tag, Result}, [noconnect]),
    ok.

%% A caller crashes if holt stops on this node, which says nothing about the entity.
-spec serve_entity(atom(), term(), holt_relay_entity:operation(), Options, from()) -> result() when
    Options :: holt_relay_entity:options().
serve_entity(Type, Id, Operation, Options, {Program, _} = From) ->
    Caller = {entity_caller, [Type, Id, Operation, Options, Program]},
    case holt_relay_entity:check(Type, Id) of
        ok -> call({holt_target_entity, {Type, Id}}, From, Caller, fun(_Reason) -> lost end);
        Refusal -> Refusal
    end.

-spec serve(operation(), Instance :: term(), term(), from(), term()) -> result().
serve(groups, Instance, _Name, _From, _Message) ->
    IsOpen = is_atom(Instance) andalso holt_nif:is_open(Instance),
    case IsOpen andalso holt_parts:supervisor(Instance) =:= Instance of
        true -> no_groups;
        false -> not_ready
    end;
serve(Operation, Instance, Name, {Program, _} = From, Message) ->
    case {holt_parts:settings(Instance), Operation} of
        {#{supervisor := Sup}, {call, Ms}} ->
            Target = target(Sup, Instance, Name),
            Caller = {caller, [Target, Program, Message, Ms]},
            call(Target, From, Caller, fun(Reason) -> {exited, Reason} end);
        {#{supervisor := Sup}, _} ->
            send(target(Sup, Instance, Name), Program, Message);
        {{invalid, _}, _} ->
            not_ready
    end.

%% A key of the default instance that no process has may be the id of a singleton.
-spec target(Supervisor :: atom(), Instance :: atom(), term()) -> holt_target:target() | none.
target(Sup, Instance, Name) ->
    Named = {named, Sup, Instance, Name},
    case is_map(holt_entity_config:find(Instance)) orelse holt_lookup:find(Named) of
        true -> {holt_target_entity, {Instance, Name}};
        none when Instance =:= holt_default -> singleton(Name);
        none -> none;
        _ -> {holt_target_process, Named}
    end.

%% The tree of this node may have yet to start.
-spec singleton(Id :: term()) -> holt_target:target() | none.
singleton(Id) ->
    case holt_singleton_sup:find(Id) =/= none orelse holt_target_singleton:is_elsewhere(Id) of
        true -> {holt_target_singleton, Id};
        _NoOrUnknown -> none
    end.

-spec send(holt_target:target() | none, Program :: pid(), term()) -> result().
send(none, _Program, _Message) ->
    not_found;
send({holt_target_entity, {_, Id}} = Target, Program, {'$gen_cast', Request}) ->
    case holt_entity_key:encode(Id) of
        {invalid, _} -> {exited, badarg};
        _Key -> cast(Target, Program, Request)
    end;
send({holt_target_entity, {Type, Id}}, Program, Message) ->
    %% Any other message is for the handle_info/2 of an active entity.
    Named = {named, holt_parts:supervisor(Type), Type, Id},
    send({holt_target_process, Named}, Program, Message);
send(Target, Program, Message) ->
    cast(Target, Program, Message).

-spec cast(holt_target:target(), Program :: pid(), term()) -> result().
cast(Target, Program, Message) ->
    case holt_outbox:send(Target, Message, Program) of
        ok ->
            ok = await_delivery(Target, Program),
            {ok, []};
        none ->
            not_found;
        {invalid, _} ->
            not_ready
    end.

-spec is_leaving(holt_target:target()) -> boolean().
is_leaving({Kind, Address}) ->
    holt_entity_drain:has_begun(Kind:instance(Address)) orelse
        holt_node_stop:is_stopping().

%% The daemon turns to another member once this one has left.  Until then the program waits for each
%% cast, so that its next ones cannot overtake those that this node still has.
-spec await_delivery(holt_target:target(), Program :: pid()) -> ok.
await_delivery(Target, Program) ->
    Try = fun() ->
        case holt_backlog:standing(Target, Program) =:= behind andalso is_leaving(Target) of
            true -> again;
            false -> ok
        end
    end,
    Topics = [holt_backlog:topic(Target, Program)],
    holt_wait:until(Topics, Try, holt_deadline:new(?CASTS_MS), ok).

%% A call runs in a process of its own, which a cancellation kills.
-spec call(holt_target:target() | none, from(), caller(), on_crash()) -> result().
call(none, _From, _Caller, _OnCrash) ->
    not_found;
call(Target, {Program, Tag}, Caller, OnCrash) ->
    %% The call may have timed out long ago.  The program repeats it if it is still waiting.
    case holt_peer_clock:has_crossed_silence(node(Program), holt_deadline:new(0) - ?RESUME_MS) of
        true -> not_ready;
        false -> await_call(Target, Tag, Caller, OnCrash)
    end.

-spec await_call(holt_target:target(), Tag :: term(), caller(), on_crash()) -> result().
await_call(Target, Tag, {Function, Arguments}, OnCrash) ->
    {Pid, Monitor} = spawn_opt(?MODULE, Function, Arguments, [monitor]),
    receive
        {'DOWN', Monitor, process, Pid, {result, timeout}} ->
            ok = abandon(Target, Pid),
            timeout;
        {'DOWN', Monitor, process, Pid, {result, Result}} ->
            Result;
        {'DOWN', Monitor, process, Pid, Reason} ->
            OnCrash(Reason);
        {cancel, Tag} ->
            cancel(Target, Pid, Monitor);
        stop ->
            %% The program's remaining casts come first.
            self() ! stop,
            cancel(Target, Pid, Monitor)
    end.

%% The call must not follow the program's next request.
-spec cancel(holt_target:target(), pid(), reference()) -> cancelled.
cancel(Target, Pid, Monitor) ->
    true = exit(Pid, kill),
    ok = abandon(Target, Pid),
    receive
        {'DOWN', Monitor, process, Pid, _} -> cancelled
    end.

-spec abandon(holt_target:target(), Caller :: pid()) -> ok.
abandon({holt_target_entity, Entity}, Caller) -> holt_target_entity:abandon(Entity, Caller);
abandon(_Target, _Caller) -> ok.

%% @private
-spec entity_caller(atom(), term(), holt_relay_entity:operation(), Options, Program :: pid()) ->
    no_return()
when
    Options :: holt_relay_entity:options().
entity_caller(Type, Id, Operation, Options, Program) ->
    exit({result, holt_relay_entity:request(Type, Id, Operation, Options, Program)}).

%% @private
%% @doc Makes a call.  The program cancels it at its timeout.  So only an entity needs that, to
%% refuse a call that it cannot serve in time, and a finished singleton, to give the reason.
-spec caller(holt_target:target(), Program :: pid(), Request :: term(), Ms) -> no_return() when
    Ms :: holt_remote:timeout_ms().
caller({holt_target_entity, {Type, Id}}, Program, Request, Ms) ->
    Options = #{timeout => Ms, retry => false, confirm => false},
    case holt_target_entity:request(Type, Id, {call, Request}, Options, Program) of
        {exit, timeout} -> exit({result, timeout});
        Result -> exit({result, result(as_exit(Result))})
    end;
caller(Target, Program, Request, Ms) ->
    Call = holt_target_process:call_request(Request),
    Run = fun(LimitMs) -> result(holt_call:run(Target, Call, LimitMs, Program)) end,
    case finish(Target) of
        none -> exit({result, Run(holt_deadline:timeout_ms(infinity))});
        Finish -> exit({result, after_finish(Run(Ms), Finish, Target)})
    end.

%% A call waits for a finished singleton, which may be restarted.  If it was not, no process can
%% have got the call.
-spec after_finish(result(), holt_singleton_outcome:finish(), holt_target:target()) -> result().
after_finish({exited, timeout}, Finish, Target) ->
    case finish(Target) of
        Finish -> finished;
        _Restarted -> timeout
    end;
after_finish(Result, _Finish, _Target) ->
    Result.

-spec finish(holt_target:target()) -> holt_singleton_outcome:finish() | none.
finish({holt_target_singleton, Id}) ->
    try
        case {holt_target_singleton:find(Id), holt_singleton_sup:find(Id)} of
            {again, #{} = Config} -> holt_singleton_outcome:finish(Config);
            _ -> none
        end
    catch
        %% The configuration outlives the singleton's tree.
        exit:{_, {gen_server, call, _}} -> none
    end;
finish(_Target) ->
    none.

%% A program gets the reason with which a failed entity exits.
-spec as_exit(holt_target:result()) -> holt_target:result().
as_exit({exit, {outcome_unknown, {nodedown, _} = Reason}}) -> {exit, Reason};
as_exit({exit, {outcome_unknown, killed}}) -> {exit, killed};
as_exit({exit, Failure}) -> {exit, {shutdown, Failure}};
as_exit(Result) -> Result.

-spec result(holt_target:result()) -> result().
result({ok, Reply}) -> {ok, Reply};
result({exit, {nodedown, _}}) -> {exited, noconnection};
result({exit, Reason}) -> {exited, Reason};
result({invalid, no_instance}) -> not_ready;
result({invalid, _Id}) -> {exited, badarg}.
