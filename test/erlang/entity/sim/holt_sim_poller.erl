%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's pollers, in the place of holt_entity_alarms.  holt_alarm_memory decides, and
%% holt_sim_wakes has the rules for that.
%%
%% A poller leaves out the polls that could find nothing new, until it is stirred.
-module(holt_sim_poller).

-export([start/1, stir/0]).

-import(holt_sim, [at/3, between/2, fetch/2, setting/1]).

-include("holt_sim.hrl").

%% The time between polls while the entities of all due rows wait for a place or a callback.
-define(DOZE_MS, 60000).

poll_ms() ->
    map_get(poll_ms, setting(config)).

unix_ms(Node) ->
    (holt_sim:clocks(Node))#now.unix_ms.

entity(Key) ->
    element(2, holt_entity_key:decode(Key)).

start(Node) ->
    Size = holt_sim:one_of([max(2, setting(entities) div 5), 500]),
    put({page_size, Node}, Size),
    put({memory, Node}, holt_alarm_memory:new(poll_ms(), Size)),
    poll_within(between(1, poll_ms()), Node).

%% A row, a copy or a fault has changed what a poll may find.
stir() ->
    Soon = holt_sim:now() + poll_ms(),
    [
        poll_within(between(1, poll_ms()), Node)
     || Node <- holt_sim:nodes(), get({next_poll, Node}) > Soon
    ].

poll_within(never, Node) ->
    put({next_poll, Node}, never);
poll_within(Ms, Node) ->
    At = holt_sim:now() + Ms,
    put({next_poll, Node}, At),
    at(Ms, Node, fun() -> get({next_poll, Node}) =:= At andalso poll(Node) end).

%% A poller that dozes may have become the owner of a row that this one is about to forget.
poll(Node) ->
    put({takers, Node}, holt_sim:takers()) =:= holt_sim:takers() orelse stir(),
    #{now := Now} = View = view(Node),
    Rows = lists:sort([{Due, Key} || {Key, _, Due} <- holt_sim_store:poll(Node), Due =< Now]),
    holt_sim_alarms:check(Now),
    holt_sim_sql:outage(Node) =:= down orelse sweep(holt_alarm_memory:start(), Rows, Node, View),
    Rests = [rest_ms(Due, Key, Now) || {Key, _, Due} <- holt_sim_store:rows(), Due =/= none],
    Outage = [0 || holt_sim_sql:outage(Node) =/= none],
    poll_within(max(poll_ms(), lists:min([never | Outage ++ Rests])), Node).

rest_ms(Due, _Key, Now) when Due > Now ->
    Due - Now + between(0, poll_ms() - 1);
rest_ms(_Due, Key, _Now) ->
    HasNoRoom = holt_sim_wakes:is_queued(entity(Key)) andalso room(owner(entity(Key))) =:= 0,
    case HasNoRoom orelse holt_sim_alarms:is_held(process(Key)) of
        true -> ?DOZE_MS;
        false -> 0
    end.

view(Node) ->
    Members = {holt_sim:nodes(), get(members_changed_ms)},
    #{now => unix_ms(Node), members => Members, room => room(Node), whereis => fun process/1}.

%% During the load, entities outside the simulation often take the smallest room.
room(Node) ->
    IsCrowded = setting(room) =:= 1 andalso holt_sim:now() < setting(load_ms),
    IsTaken = IsCrowded andalso holt_sim:chance(85),
    case setting(config) of
        #{concurrency := infinity} ->
            infinity;
        _ when IsTaken ->
            0;
        _ ->
            Waiting = lists:filter(fun holt_sim_places:is_waiting/1, holt_sim_entity:on(Node)),
            max(0, setting(room) - length(Waiting))
    end.

process(Key) ->
    Copies = fetch({copies, entity(Key)}, []),
    hd([Id || Id <- Copies, not holt_sim:is_frozen(holt_sim_entity:node_of(Id))] ++ [undefined]).

decide(Function, Arguments, Node) ->
    {Result, Memory} = apply(holt_alarm_memory, Function, Arguments ++ [get({memory, Node})]),
    put({memory, Node}, Memory),
    Result.

sweep(After, Rows, Node, #{now := Now} = View) ->
    Page = lists:sublist([Row || Row <- Rows, Row > After], get({page_size, Node})),
    IsFull = length(Page) =:= get({page_size, Node}),
    Last = hd([lists:last(Page) || IsFull] ++ [{Now + 1, <<>>}]),
    Own = [Row || {_, Key} = Row <- Page, owner(entity(Key)) =:= Node],
    holt_sim_wakes:found({After, Last}, Own, Node),
    wake_all(decide(found, [{After, Last}, Own, View], Node), Node, View),
    holt_sim_wakes:passed({After, Last}, Node, View),
    case {IsFull, holt_alarm_memory:start()} of
        {true, After} ->
            {Next, Ready} = decide(skip, [Last, View], Node),
            wake_all(Ready, Node, View),
            Next =:= Last orelse holt_sim_wakes:skipped({Last, Next}, Node, View),
            sweep(Next, Rows, Node, View);
        {true, _} ->
            sweep(Last, Rows, Node, View);
        {false, _} ->
            holt_sim_wakes:swept(decide(swept, [Now, View], Node), Node, View)
    end.

owner(Entity) ->
    Takers = holt_sim:takers(),
    lists:nth(1 + Entity rem length(Takers), Takers).

wake_all(Rows, Node, #{now := Now} = View) ->
    [wake(decide(claim, [Row, Now, View], Node), Row, Node, View) || Row <- Rows].

wake(none, _Row, _Node, _View) ->
    ok;
wake(How, {_, Key} = Row, Node, View) ->
    holt_sim:trace("node ~p: ~p ~p", [Node, How, {entity(Key), Row}]),
    holt_sim_wakes:asks(How, Row, Node, View),
    holt_sim_client:call(Node, entity(Key), #request{operation = How}, fun(Outcome) ->
        Result = result(Outcome),
        Report = decide(answered, [Row, Result, unix_ms(Node)], Node),
        holt_sim_wakes:answered(Row, {Result, Report}, unix_ms(Node), Node),
        Result =:= {failed, entity} andalso holt_sim_alarms:excuse(entity(Key), element(3, Report))
    end).

result({ok, Answer}) ->
    {ok, Answer};
result({exit, timeout}) ->
    timeout;
result({exit, Why}) ->
    case holt_entity_retry:is_outage(Why) of
        false -> {failed, entity};
        _Outage -> {failed, outage}
    end.
