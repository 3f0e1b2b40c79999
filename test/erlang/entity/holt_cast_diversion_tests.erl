%% SPDX-License-Identifier: Apache-2.0
%% @doc A seeded simulation of one diverted queue, with three senders and three heirs.  Its target
%% is an entity, or a plain process, as one with a via name is.  Answers come late or twice, casts
%% travel for any time, and heirs stop or are killed.
-module(holt_cast_diversion_tests).

-include_lib("eunit/include/eunit.hrl").
-include("calls/core/holt_outbox.hrl").

%% A message is `{Sender, Number}'.
-record(world, {
    queue,
    courier = none,
    %% The live heirs, each with its list of `{Sender, Message}'.
    heirs = #{pid(b) => [], pid(c) => [], pid(d) => []},
    network = [],
    next = 0,
    cast = [],
    released = [],
    applied = [],
    logged = [],
    %% How many casts the entity has applied under each ticket.
    tickets = #{},
    %% These were passed on twice before this node had looked.  They may be overtaken, if logged.
    untraced = []
}).

guarantees_test_() ->
    [
        {timeout, 300, fun() -> [run(Seed, Target) || Seed <- lists:seq(1, Seeds)] end}
     || {Target, Seeds} <- [{entity, 1000}, {process, 500}]
    ].

run(Seed, Target) ->
    Start = #world{queue = {holt_cast_delivery:new(Target =:= entity, 0), none}},
    _ = rand:seed(exsss, Seed),
    Work = [courier, ask, network, network, deliver],
    Actions = [stop, kill | lists:append(lists:duplicate(6, [cast, divert, repeat | Work]))],
    Step = fun(_, World) -> check_accounted(act(pick(Actions), World)) end,
    try
        settle(Work, 5000, lists:foldl(Step, Start, lists:seq(1, 150)))
    catch
        error:Reason:Stack -> erlang:raise(error, {{seed, Seed, Target}, Reason}, Stack)
    end.

settle(Work, Steps, #world{cast = Cast, released = Released, network = Network} = World) ->
    ?assert(Steps > 0, "the queue is stuck"),
    case {Cast -- Released, Network, at_heirs(World), World#world.courier} of
        {[], [], [], none} -> check_accounted(World);
        _ -> settle(Work, Steps - 1, act(pick(Work), World))
    end.

%%--------------------------------------------------------------------
%% The rules

%% A sender's call goes once its casts are released, so none may be applied after that.
apply_cast({Sender, Number} = Message, #world{applied = Applied} = World) ->
    ?assertNot(lists:member(Message, Applied), "applied twice"),
    case lists:member(Message, World#world.untraced) andalso is_logged(Message, World) of
        true ->
            ok;
        false ->
            ?assertEqual([], [N || {S, N} <- Applied, S =:= Sender, N > Number], "out of order"),
            ?assertNot(lists:member(Message, World#world.released), "overtaken by a call")
    end,
    World#world{applied = [Message | Applied]}.

is_logged(Message, #world{logged = Logged}) ->
    lists:member(Message, Logged).

%% If this node stopped now, each cast would be applied, logged or at a live outbox.
check_accounted(#world{queue = Queue, applied = Applied, logged = Logged} = World) ->
    {Unsent, Unknown} = holt_cast_diversion:stop(is_map_key(heir(World), World#world.heirs), Queue),
    %% The forwarder waits for its worker, which logs a request to an heir that has gone.
    Failing = [
        Cast
     || {send, {{Heir, _}, _}, Casts} <- World#world.network,
        not is_map_key(Heir, World#world.heirs),
        Cast <- Casts
    ],
    Known = Applied ++ Logged ++ at_heirs(World) ++ unpack(messages(Unsent ++ Unknown ++ Failing)),
    ?assertEqual([], World#world.cast -- Known, "lost without a log line"),
    World.

%%--------------------------------------------------------------------
%% What happens

act(cast, #world{queue = Queue, next = Number} = World) ->
    Sender = pid(pick([x, y, z])),
    {Cast, Next} = new_cast(Sender, {Sender, Number}, World),
    Longer = holt_cast_diversion:in(Cast, Queue),
    dispatch(Next#world{queue = Longer, cast = [{Sender, Number} | World#world.cast]});
act(courier, #world{courier = {Messages, {Ticket, _}}, queue = {Delivery, Diversion}} = World) ->
    {Count, Next} = offer(Ticket, lists:sublist(Messages, rand:uniform(3) - 1), World),
    Result = pick([{ok, Count}, {recalled, {outcome_unknown, interrupted}}]),
    {delivered, Gone, Rest} = holt_cast_delivery:ended(Result, 0, Delivery),
    dispatch(perform({release, Gone}, Next#world{courier = none, queue = {Rest, Diversion}}));
%% A busy connection takes only the first messages, and a closed gate none until the recall.
act(courier, #world{courier = {Messages, none}, queue = {Delivery, Diversion}} = World) ->
    {Result, Next} =
        case offer(make_ref(), lists:sublist(Messages, rand:uniform(3) - 1), World) of
            {0, Same} -> {{recalled, timeout}, Same};
            {Count, Sent} -> {{ok, Count}, Sent}
        end,
    {delivered, Gone, Rest} = holt_cast_delivery:ended(Result, 0, Delivery),
    dispatch(perform({release, Gone}, Next#world{courier = none, queue = {Rest, Diversion}}));
act(divert, #world{heirs = Heirs} = World) when map_size(Heirs) > 0 ->
    post({divert, {pick(maps:keys(Heirs)), pid(a)}}, World);
act(ask, #world{queue = {_, Diversion}} = World) ->
    case holt_cast_diversion:question(Diversion) of
        none -> World;
        {Route, _} = Question -> post({Question, answer(Route, World#world.heirs)}, World)
    end;
act(network, #world{network = [_ | _] = Network} = World) ->
    Message = pick(Network),
    arrive(Message, World#world{network = lists:delete(Message, Network)});
act(repeat, #world{network = [_ | _] = Network} = World) ->
    case pick(Network) of
        {send, _, _} -> World;
        Event -> arrive(Event, World)
    end;
act(Action, #world{heirs = Heirs} = World) when map_size(Heirs) > 0 ->
    {Heir, Casts} = pick(maps:to_list(Heirs)),
    act_at(Action, Heir, Casts, World);
act(_Impossible, World) ->
    World.

act_at(deliver, Heir, [{_, Message} | Rest], #world{heirs = Heirs} = World) ->
    {Ticket, Messages} =
        case Message of
            {?REPEAT, Its, Packed} -> {Its, Packed};
            _ -> {make_ref(), [Message]}
        end,
    element(2, offer(Ticket, Messages, World#world{heirs = Heirs#{Heir := Rest}}));
act_at(kill, Heir, _Casts, #world{heirs = Heirs} = World) ->
    World#world{heirs = maps:remove(Heir, Heirs)};
act_at(stop, Heir, [_ | _] = Casts, #world{untraced = Untraced} = World) ->
    Messages = [Message || {_, Message} <- Casts],
    Lost = [Message || Heir =/= heir(World), Message <- unpack(Messages)],
    Next = act_at(kill, Heir, Casts, World#world{untraced = Lost ++ Untraced}),
    inherit(pick([here | maps:keys(Next#world.heirs)]), Heir, Messages, Next);
act_at(_Impossible, _Heir, _Casts, World) ->
    World.

inherit(here, Heir, Messages, #world{queue = Queue} = World) ->
    {Casts, Next} = lists:mapfoldl(fun(M, W) -> new_cast(Heir, M, W) end, World, Messages),
    dispatch(Next#world{queue = holt_cast_diversion:inherit(Casts, node(Heir), Queue)});
inherit(Heir, Sender, Messages, #world{heirs = Heirs} = World) when is_map_key(Heir, Heirs) ->
    World#world{heirs = Heirs#{Heir := map_get(Heir, Heirs) ++ [{Sender, M} || M <- Messages]}};
inherit(_Gone, _Sender, Messages, World) ->
    log(Messages, World).

answer({Heir, Sender}, Heirs) when is_map_key(Heir, Heirs) ->
    case lists:keymember(Sender, 1, map_get(Heir, Heirs)) of
        true -> behind;
        false -> clear
    end;
answer({Gone, _}, Heirs) ->
    hd([{moved, Pid} || Pid <- maps:keys(Heirs), answer({Pid, Gone}, Heirs) =:= behind] ++ [gone]).

offer(Ticket, Messages, #world{tickets = Tickets} = World) ->
    Before = maps:get(Ticket, Tickets, 0),
    New = lists:nthtail(min(Before, length(Messages)), Messages),
    Count = Before + length(New),
    {Count, lists:foldl(fun apply_cast/2, World#world{tickets = Tickets#{Ticket => Count}}, New)}.

%%--------------------------------------------------------------------
%% In the place of holt_outbox and holt_cast_forwarder

arrive({send, {{Heir, Sender}, _} = Question, Casts}, World) ->
    post({Question, sent}, inherit(Heir, Sender, messages(Casts), World));
arrive(Event, #world{queue = Queue} = World) ->
    {Effects, Next} = holt_cast_diversion:step(Event, 0, Queue),
    dispatch(lists:foldl(fun perform/2, World#world{queue = Next}, Effects)).

perform({send, _, _} = Send, World) ->
    post(Send, World);
perform({unknown, Casts}, World) ->
    log(messages(Casts), World);
perform({release, Casts}, #world{released = Released} = World) ->
    Own = [Message || #cast{sender = Sender, message = {Sender, _} = Message} <- Casts],
    World#world{released = Own ++ Released};
perform(_RecallOrInterrupt, World) ->
    World.

dispatch(#world{queue = {_, Diversion} = Queue} = World) ->
    case holt_cast_diversion:next(make_ref(), 0, 0, Queue) of
        {{send, Messages, Attempt}, Next} ->
            World#world{queue = {Next, Diversion}, courier = {Messages, Attempt}};
        {drained, _} ->
            arrive(drained, World);
        {_BusyOrEmpty, _} ->
            World
    end.

new_cast(Sender, Message, #world{next = Number} = World) ->
    Cast = #cast{message = Message, bytes = 4096, sender = Sender, number = Number},
    {Cast, World#world{next = Number + 1}}.

heir(#world{queue = {_, Diversion}}) ->
    case holt_cast_diversion:route(Diversion) of
        {Heir, _Sender} -> Heir;
        none -> none
    end.

at_heirs(#world{heirs = Heirs}) -> unpack([M || Casts <- maps:values(Heirs), {_, M} <- Casts]).
post(Message, #world{network = Network} = World) -> World#world{network = [Message | Network]}.
log(Messages, #world{logged = Logged} = World) -> World#world{logged = unpack(Messages) ++ Logged}.
messages(Casts) -> [Message || #cast{message = Message} <- Casts].
pick(List) -> lists:nth(rand:uniform(length(List)), List).

unpack([{?REPEAT, _, Packed} | Rest]) -> Packed ++ unpack(Rest);
unpack([Message | Rest]) -> [Message | unpack(Rest)];
unpack([]) -> [].

%% A pid of the node with this one-letter name.
pid(Name) ->
    binary_to_term(<<131, 88, 119, 3, (atom_to_binary(Name))/binary, "@h", 1:32, 0:32, 1:32>>).
