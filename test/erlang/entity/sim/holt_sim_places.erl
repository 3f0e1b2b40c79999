%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's places, in the place of holt_entity_places, and the rules of `concurrency'.
-module(holt_sim_places).

-export([ask/2, leave/1, occupy/1, is_waiting/1]).
-export([begins/2, event/2, effect/2, runs/3, rests/1]).

-import(holt_sim, [fetch/2]).

-include("holt_sim.hrl").

limit() ->
    map_get(concurrency, holt_sim:setting(config)).

ask(Copy, Kind) ->
    Node = holt_sim_entity:node_of(Copy),
    Waiting = lists:filter(fun is_waiting/1, holt_sim_entity:on(Node)),
    IsFarBack = Kind =:= alarm andalso length(Waiting) > holt_sim:setting(room),
    IsFarBack andalso holt_sim_entity:post(Copy, queue_is_long),
    ask(Node, Copy, {Kind, holt_sim_entity:entity_of(Copy)}).

ask(Node, Copy, {_Kind, Entity} = Work) ->
    Line = fetch({line, Node}, []),
    case lists:splitwith(fun(Entry) -> Entry =/= {vacant, Entity} end, Line) of
        {Ahead, [_Vacancy | Behind]} -> put({line, Node}, Ahead ++ [{Copy, Entity} | Behind]);
        {_All, []} -> put({line, Node}, Line ++ [{Copy, Entity}])
    end,
    change(Node, fun(Queue) -> holt_place_queue:ask(Copy, Work, Queue) end).

%% An entity outside the simulation takes its turn for a slow job.
occupy(Node) ->
    Job = {other_job, holt_sim:id()},
    limit() =:= infinity orelse ask(Node, Job, {cast, Job}).

leave(Copy) ->
    limit() =:= infinity orelse leave(holt_sim_entity:node_of(Copy), Copy).

leave(Node, Copy) ->
    Line = fetch({line, Node}, []),
    Vacancy = {vacant, holt_sim_entity:entity_of(Copy)},
    case lists:member(Vacancy, Line) of
        true -> put({line, Node}, lists:keydelete(Copy, 1, Line));
        false -> put({line, Node}, lists:keyreplace(Copy, 1, Line, Vacancy))
    end,
    put({holders, Node}, fetch({holders, Node}, []) -- [Copy]),
    change(Node, fun(Queue) -> holt_place_queue:leave(Copy, Queue) end).

change(Node, Fun) ->
    Before = fetch({places, Node}, holt_place_queue:new(limit())),
    {Granted, Queue} = holt_place_queue:grant(Fun(Before)),
    put({places, Node}, Queue),
    ?ENSURE(Granted =:= next_in_line(Node), {turn_out_of_order, Granted}),
    [grant(Node, Other) || Other <- Granted].

%% Turns keep the order of asking, also for the successor of a copy that has stopped meanwhile.
next_in_line(Node) ->
    Holders = fetch({holders, Node}, []),
    case length(Holders) < limit() andalso get({line, Node}) of
        [{First, _Entity} | Later] ->
            Granted = [First || First =/= vacant],
            put({line, Node}, Later),
            put({holders, Node}, Granted ++ Holders),
            Granted ++ next_in_line(Node);
        _FullOrEmpty ->
            []
    end.

grant(Node, {other_job, _} = Job) ->
    Ms = holt_sim:one_of(holt_sim:setting(other_job_ms)),
    holt_sim:note_work(Ms),
    holt_sim:at(Ms, Node, fun() -> leave(Node, Job) end);
grant(_Node, Copy) ->
    holt_sim_entity:post(Copy, granted).

is_waiting(Copy) ->
    get({place, Copy}) =:= asked.

%%--------------------------------------------------------------------
%% The rules

%% A call or a plain message takes no place, and nor does the work that it waits for.
begins(Copy, {request, #request{origin = Origin, operation = Operation}}) ->
    IsPoll = Operation =:= wake orelse Operation =:= tend,
    IsLimited = Origin =:= cast orelse Origin =:= stored_cast orelse IsPoll,
    put({is_exempt, Copy}, not IsLimited);
begins(Copy, Event) ->
    put({is_exempt, Copy}, is_tuple(Event) andalso element(1, Event) =:= hurry).

event(granted, Copy) ->
    is_waiting(Copy) andalso put({place, Copy}, granted),
    Holders = [Other || Other <- holt_sim_entity:on(holt_sim_entity:node_of(Copy)), has_one(Other)],
    ?ENSURE(length(Holders) =< limit(), {too_many_places, Holders});
%% A timeout is a plain message, which may also come during a wait for room.
event(timer, Copy) ->
    holt_sim:setting(timeouts) andalso put({is_exempt, Copy}, true);
event(queue_is_long, Copy) ->
    put({may_leave, Copy}, true);
event({hurry, Senders}, Copy) ->
    put({hurried, Copy}, Senders);
event({request, #request{operation = {casts, Messages}, from = {Courier, _}}}, Copy) ->
    note_sender({node, node(Courier)}, Messages, Copy);
event({request, #request{operation = {stream, {Stream, _, _, Messages}}}}, Copy) ->
    note_sender({entity, element(1, holt_stored_casts:sender(Stream))}, Messages, Copy);
event(_Other, _Copy) ->
    ok.

note_sender(Sender, Messages, Copy) ->
    [put({has_sent, Sender, Id, Copy}, true) || {Id, _} <- Messages].

%% A call has only its own sender's casts run without a place.
is_awaited(Id, Copy) ->
    HasSent = fun(Sender) -> get({has_sent, Sender, Id, Copy}) =:= true end,
    lists:any(HasSent, fetch({hurried, Copy}, [])).

has_one(Copy) ->
    get({place, Copy}) =:= granted.

effect({ask_for_place, _Kind}, Copy) ->
    put({has_own_work, Copy}, true),
    ?ENSURE(put({place, Copy}, asked) =:= undefined, {place_asked_twice, Copy});
effect(leave_place, Copy) ->
    put({has_left_line, Copy}, erase({place, Copy}) =:= asked);
%% No timer stops a copy that waits, or removes the blank row that its casts need.  Only an alarm
%% beyond the room goes back to the store.
effect({exit, {shutdown, idle}}, Copy) ->
    MayLeave = get({may_leave, Copy}) =:= true andalso not holt_sim_replies:has_open_casts(Copy),
    ?ENSURE(MayLeave orelse get({has_left_line, Copy}) =/= true, {turn_lost, Copy});
effect({store, #job{operation = delete}, _}, Copy) ->
    IsPolled = is_waiting(Copy) andalso holt_sim_turns:operation(Copy) =:= wake,
    MayExpire = map_get(expire_ms, holt_sim:setting(config)) =/= infinity,
    ?ENSURE(MayExpire orelse not IsPolled, {turn_lost, Copy});
effect(_Other, _Copy) ->
    ok.

runs(Copy, Id, #run{callback = Callback}) ->
    IsHurried = get({is_exempt, Copy}) andalso holt_sim_turns:request(Copy) =:= none,
    MayRun =
        case Callback of
            handle_cast -> has_one(Copy) orelse (IsHurried andalso is_awaited(Id, Copy));
            handle_alarm -> has_one(Copy) orelse get({is_exempt, Copy}) andalso not is_retry(Copy);
            _ -> true
        end,
    ?ENSURE(MayRun orelse limit() =:= infinity, {runs_without_place, Id}).

is_retry(Copy) ->
    [x || {repair, _, _} <- [holt_sim_turns:operation(Copy)]] =/= [].

rests(Copy) ->
    ?ENSURE(not has_one(Copy), {place_kept, Copy}).
