%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's callbacks.  A message is `{Id, Padding}', and its id names a script: what
%% its handler does each time.  A value is 0, or the key of the result that has made it.
-module(holt_sim_handler).

-export([new_message/0, alarm_keys/0, run/2, stranded/2, dump/1, load/1, fields/1]).

-import(holt_sim, [between/2, chance/1, one_of/1, setting/1]).

-include("holt_sim.hrl").

-define(STRANDED_MAX, 50).

new_message() ->
    message(with_steps(between(0, setting(steps)), script(between(0, setting(depth))))).

with_steps(0, Script) ->
    Script;
with_steps(Count, Script) ->
    Step = {in, one_of(setting(alarm_in_ms)), with_steps(Count - 1, script(0))},
    Script#{alarms := [{one_of(alarm_keys()), Step}]}.

message(Script) ->
    Id = holt_sim:id(),
    put({script, Id}, Script),
    {Id, binary:copy(<<"x">>, map_get(bytes, Script))}.

script(Depth) ->
    Next = fun(Percent) -> [script(Depth - 1) || Depth > 0, chance(Percent)] end,
    Count = hd([one_of([0, 1, 1, 1, 2, 4]) || Depth > 0] ++ [0]),
    Alarm = fun(Key) ->
        Times = setting(alarm_in_ms),
        Set = [{one_of([at, in]), one_of(Times), Later} || Later <- Next(setting(alarms))],
        [{Key, Action} || Action <- lists:sublist(Set ++ [cancel || chance(4)], 1)]
    end,
    Task = fun(Name) ->
        [{Name, Its} || Its <- lists:sublist(Next(setting(tasks)) ++ [cancel || chance(15)], 1)]
    end,
    #{
        bytes => one_of([0, 0, 40, setting(large_bytes)]),
        changes => chance(setting(changes)),
        declines => chance(setting(declines)),
        casts => [{between(1, setting(entities)), script(Depth - 1)} || _ <- lists:seq(1, Count)],
        continues => Next(20),
        infos => Next(8),
        alarms => lists:flatmap(Alarm, alarm_keys()),
        tasks => lists:flatmap(Task, [Name || setting(tasks) > 0, Name <- setting(task_names)]),
        deletes => setting(deletes) andalso chance(20),
        is_poison => setting(operator) =/= none andalso chance(setting(poison)),
        violates => holt_sim_constraint:draw(),
        defers => chance(setting(defers)),
        answers => chance(30),
        then => one_of([stop, hibernate, grow, unindexable, save, save | lists:duplicate(15, none)])
    }.

alarm_keys() ->
    [unnamed | [{named, Name} || Name <- setting(names)]].

%% A negative value cannot be indexed.
fields(Value) ->
    case setting(config) of
        #{index := false} -> unknown;
        _ when Value < 0 -> {error, {unindexable, negative}};
        _ -> holt_entity_index:encode(#{value => erlang:phash2(Value)})
    end.

%% Returns an outcome whose value has a new stored form.
changed(#outcome{value = Value} = Outcome) ->
    Outcome#outcome{dumped = {dumped, dump(Value)}, fields = fields(Value)}.

dump(Value) ->
    case setting(ballast) of
        <<>> -> Value;
        Ballast -> {Value, shape(Value), Ballast}
    end.

%% A patch has to turn the shape of any value into that of any other.
load({Value, Shape, _Ballast}) ->
    ?ENSURE(Shape =:= shape(Value), {state_damaged, Value}),
    Value;
load(Value) ->
    Value.

%% Keys come and go, lists change at either end and in the middle, and terms change their type.
shape(Value) ->
    Some = fun(Salt, Terms) -> [T || T <- Terms, erlang:phash2({Value, Salt, T}, 3) > 0] end,
    Types = [1, 1.0, [], [a | b], "text", [a], {a}, #{}],
    #{
        map => maps:from_list([{Key, Some(Key, [a, b])} || Key <- Some(map, [1, 1.0, x, y])]),
        nested => {same, maps:from_keys(Some(nested, [a, b, c]), []), Some(text, "text")},
        one_key => #{erlang:phash2(Value, 3) => []},
        list => Some(list, [a, b, a, 1, 1.0, c]),
        tuple => list_to_tuple(Some(tuple, [a, 1, 1.0])),
        any => lists:nth(1 + erlang:phash2(Value, length(Types)), Types)
    }.

run(#run{callback = restore, arguments = [#{state := Dumped} = Row]}, Copy) ->
    case holt_sim:is_troubled(crash) andalso chance(30) of
        true -> {error, {crashed, boom}};
        false -> restore(Row#{state := load(Dumped)}, Copy)
    end;
run(#run{callback = fill}, _Copy) ->
    {ok, #outcome{value = 0, dumped = {dumped, dump(0)}}};
run(#run{callback = after_save, value = Value}, Copy) ->
    holt_sim_states:after_save(Copy, Value),
    case holt_sim:is_troubled(crash) of
        true -> {error, {crashed, boom}};
        false -> {ok, #outcome{value = Value}}
    end;
run(#run{callback = terminate, value = Value}, Copy) ->
    holt_sim_turns:terminates(Copy, Value),
    {ok, #outcome{value = Value}};
run(#run{callback = handle_alarm, alarm = Key, arguments = Arguments} = Run, Copy) ->
    #state{alarms = Alarms} = holt_sim_states:of_copy(Copy),
    ?ENSURE(is_map_key(Key, Alarms), {alarm_not_set, Copy}),
    ?ENSURE(Arguments =:= [Name || {named, Name} <- [Key]], {wrong_alarm_name, Copy}),
    handle(element(2, map_get(Key, Alarms)), Run, Copy);
run(#run{arguments = [{holt_task, Name, Outcome}]} = Run, Copy) ->
    handle(holt_sim_tasks:handles(Copy, Name, Outcome), Run, Copy);
run(#run{arguments = [timeout]} = Run, Copy) ->
    handle(element(1, message(script(0))), Run, Copy);
run(#run{arguments = [{Id, _Padding}]} = Run, Copy) ->
    handle(Id, Run, Copy).

%% Each such cast activates an entity, whose `terminate/2' may cast again, so they have to end.  One
%% that a constraint rejects stops its receiver at each attempt, so their number has a limit too.
stranded(#run{callback = Callback}, Copy) when ?STORES_NOTHING(Callback) ->
    Earlier = holt_sim:fetch(stranded, 0),
    IsOver = holt_sim:now() >= setting(faults_ms) orelse Earlier >= ?STRANDED_MAX,
    MayCast = setting(strands) andalso not IsOver andalso chance(25),
    Casts = [{between(1, setting(entities)), message(script(0))} || MayCast],
    put(stranded, Earlier + length(Casts)),
    holt_sim_casts:stranded([Id || {_, {Id, _}} <- Casts], Callback, Copy),
    lists:foldl(fun add_cast/2, #{}, Casts);
stranded(_Handler, _Copy) ->
    #{}.

restore(Row, Copy) ->
    holt_sim_states:restores(Copy, Row),
    holt_sim_turns:restores(Copy, Row),
    holt_sim_tasks:restores(Copy, Row),
    case Row of
        #{marks := #{blank := true}} -> init(Copy);
        #{state := Value} -> {ok, changed(#outcome{value = Value, hosts = holt_sim:nodes()})}
    end.

init(Copy) ->
    Harmless = #{deletes => false, violates => false, then => none},
    Continued = [message(maps:merge(script(0), Harmless)) || chance(5)],
    holt_sim_turns:accepted(#result{value = 0, continues = [Id || {Id, _} <- Continued]}, Copy),
    Actions = [{continue, Message} || Message <- Continued],
    {ok, changed(#outcome{value = 0, actions = Actions})}.

handle(Id, Run, Copy) ->
    holt_sim_check:runs(Copy, Id, Run),
    IsRepeated = Run#run.alarm =/= none orelse holt_sim_casts:is_stored(Id),
    IsPoison = IsRepeated andalso map_get(is_poison, get({script, Id})),
    case IsPoison orelse holt_sim:is_troubled(crash) of
        true -> {error, {crashed, boom}};
        false -> play(Id, get({script, Id}), Run, Copy)
    end.

play(Id, #{deletes := Deletes} = Script, #run{callback = Callback} = Run, Copy) ->
    Key = holt_sim:id(),
    Value = value(Key, Script, Run, Copy),
    holt_sim_constraint:made(Id, Value, Run),
    Now = holt_sim_entity:unix_ms(Copy),
    Alarms = [{Alarm, alarm(Action, Now)} || {Alarm, Action} <- map_get(alarms, Script)],
    Tasks = [{Name, task(Action)} || {Name, Action} <- map_get(tasks, Script)],
    Continued = [message(Later) || Later <- map_get(continues, Script)],
    Casts = [{To, message(Later)} || {To, Later} <- map_get(casts, Script)],
    Deferred = maps:to_list(holt_sim_replies:deferred(Copy)),
    Answered = [Call || map_get(answers, Script), Call <- Deferred],
    Timeouts = holt_sim_timeouts:draw(),
    Actions =
        [{continue, Message} || Message <- Continued] ++ Timeouts ++
            lists:map(fun action/1, Alarms) ++
            lists:map(fun holt_sim_runner:action/1, Tasks) ++
            [Then || #{then := Then} <- [Script], Then =:= hibernate orelse Then =:= save],
    [
        holt_sim_entity:post(Copy, {request, #request{operation = {info, message(Later)}}})
     || Later <- map_get(infos, Script)
    ],
    Returned = returned(Script, {Id, Key, Value}, Actions, Run, Copy),
    {ok, #outcome{reply = Reply} = Outcome} = holt_entity_result:parse(Callback, Returned),
    holt_sim_check:ran(Copy, #result{
        key = Key,
        id = Id,
        callback = Callback,
        value = Value,
        fired = Run#run.alarm,
        alarms = Alarms,
        tasks = Tasks,
        deletes = Deletes,
        stops = element(1, Returned) =:= stop,
        casts = [{Cast, To} || {To, {Cast, _}} <- Casts],
        continues = [Next || {Next, _} <- Continued],
        timeouts = Timeouts,
        answers = [Id || Reply =/= noreply] ++ [Call || {Call, _Tag} <- Answered],
        defers = hd([Tag || Reply =:= noreply, {_, Tag} <- [Run#run.caller]] ++ [false])
    }),
    Dumped = hd([Outcome || Deletes orelse Value =:= Run#run.value] ++ [changed(Outcome)]),
    {ok, Dumped#outcome{
        actions = [holt_sim_runner:with_host(Action, Copy) || Action <- Outcome#outcome.actions],
        casts = lists:foldl(fun add_cast/2, #{}, Casts),
        is_deleted = Deletes,
        replies = [{Tag, {Call, Key, Value}} || {Call, Tag} <- Answered]
    }}.

value(Key, Script, #run{callback = Callback, value = Before} = Run, Copy) ->
    case holt_sim_entity:entity_of(Copy) > setting(stateful) of
        true when Callback =/= handle_alarm -> Before;
        _ -> value(Key, Script, Run)
    end.

%% A value that grows is too large to be stored.  An alarm that changed nothing and set its own time
%% again would be the same alarm.
value(Key, #{then := grow, deletes := false, defers := false}, #run{callback = handle_call}) ->
    #{state_bytes_max := Max} = setting(config),
    hd([binary:copy(<<"x">>, Max) || Max < 10000] ++ [Key]);
value(Key, #{then := unindexable, deletes := false, defers := false}, #run{caller = {_, _}}) ->
    hd([-Key || map_get(index, setting(config))] ++ [Key]);
value(Key, #{declines := true}, #run{callback = handle_call, value = Value} = Run) ->
    hd([Key || erlang:phash2({Run#run.arguments, Value}, 2) =:= 0] ++ [Value]);
value(Key, #{changes := true}, _Run) ->
    Key;
value(Key, #{alarms := [_ | _]}, #run{callback = handle_alarm}) ->
    Key;
value(_Key, _Script, #run{value = Value}) ->
    Value.

alarm({at, Ms, Script}, Now) -> {at, Now + Ms, element(1, message(Script))};
alarm({in, Ms, Script}, _Now) -> {in, Ms, element(1, message(Script))};
alarm(cancel, _Now) -> cancel.

task(cancel) -> cancel;
task(Script) -> element(1, message(Script)).

action({unnamed, Action}) -> {alarm, time(Action)};
action({{named, Name}, Action}) -> {alarm, Name, time(Action)}.

time({at, At, _Id}) -> {at, At};
time({in, Ms, _Id}) -> Ms;
time(cancel) -> cancel.

add_cast({To, Message}, Casts) ->
    {Kind, Earlier} = maps:get({sim, To}, Casts, {<<"sim">>, []}),
    Casts#{{sim, To} => {Kind, [Message | Earlier]}}.

returned(#{defers := true}, {_, _, Value} = Reply, Actions, #run{caller = {_, Tag}}, Copy) ->
    Answer = fun() -> holt_sim_entity:post(Copy, {reply, Tag, Reply}) end,
    holt_sim:at(one_of([0, 100, 1000, 8000]), world, Answer),
    {noreply, Value, Actions};
returned(#{then := stop}, {_, _, Value} = Reply, [], #run{caller = {_, _}}, _Copy) ->
    {stop, normal, Reply, Value};
returned(#{then := stop}, {_, _, Value}, [], _Run, _Copy) ->
    {stop, normal, Value};
returned(_Script, {_, _, Value} = Reply, Actions, #run{caller = {_, _}}, _Copy) ->
    {reply, Reply, Value, Actions};
returned(_Script, {_, _, Value}, Actions, _Run, _Copy) ->
    {noreply, Value, Actions}.
