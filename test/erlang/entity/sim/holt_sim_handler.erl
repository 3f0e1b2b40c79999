%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's callbacks.  A message is `{Id, Padding}', and its id names a script: what
%% its handler does each time.  A value is `{Sum, Alarm}', and each change adds a number of its own.
-module(holt_sim_handler).

-export([new_message/0, run/3]).

-import(holt_sim, [between/2, chance/1, one_of/1]).

-include("entity/core/holt_entity.hrl").

new_message() ->
    message(script(between(0, 3))).

message(Script) ->
    Id = holt_sim:id(),
    put({script, Id}, Script),
    {Id, binary:copy(<<"x">>, map_get(bytes, Script))}.

script(Depth) ->
    Next = fun(Percent) -> [script(Depth - 1) || Depth > 0, chance(Percent)] end,
    Count = hd([one_of([0, 1, 1, 1, 2, 4]) || Depth > 0] ++ [0]),
    Receiver = fun() -> between(1, holt_sim:setting(entities)) end,
    #{
        bytes => one_of([0, 0, 40, 200]),
        changes => chance(80),
        casts => [{Receiver(), script(Depth - 1)} || _ <- lists:seq(1, Count)],
        continues => Next(20),
        infos => Next(8),
        alarms => [{one_of([0, 10, 3000]), Script} || Script <- Next(12)],
        deletes => holt_sim:setting(deletes) andalso chance(20),
        is_poison => holt_sim:setting(operator) andalso chance(15),
        defers => chance(8),
        then => one_of([stop, hibernate | lists:duplicate(10, none)])
    }.

run(#run{callback = restore, arguments = [Row]}, Copy, _Entity) ->
    holt_sim_check:restores(Copy, Row),
    case Row of
        #{marks := #{blank := true}} -> initial({0, none});
        #{state := Value} -> initial(Value)
    end;
run(#run{callback = fill}, _Copy, _Entity) ->
    initial({0, none});
run(#run{callback = after_save, value = Value}, Copy, _Entity) ->
    holt_sim_check:after_save(Copy, Value),
    case holt_sim:is_troubled(crash) of
        true -> {error, {crashed, boom}};
        false -> {ok, #outcome{value = Value}}
    end;
run(#run{callback = terminate, value = Value}, _Copy, _Entity) ->
    {ok, #outcome{value = Value}};
run(#run{callback = handle_alarm, value = {Sum, {_At, Id}}} = Run, Copy, Entity) ->
    handle(Id, Run#run{value = {Sum, none}}, Copy, Entity);
run(#run{arguments = [{Id, _Padding}]} = Run, Copy, Entity) ->
    handle(Id, Run, Copy, Entity).

initial(Value) ->
    {ok, #outcome{value = Value, dumped = {dumped, Value}}}.

handle(Id, Run, Copy, Entity) ->
    holt_sim_check:runs(Copy, Id, Run),
    IsRepeated = Run#run.callback =:= handle_alarm orelse get({sent, Id}) =/= undefined,
    IsPoison = IsRepeated andalso map_get(is_poison, get({script, Id})),
    case IsPoison orelse holt_sim:is_troubled(crash) of
        true -> {error, {crashed, boom}};
        false -> play(Id, get({script, Id}), Run, Copy, Entity)
    end.

play(Id, Script, #run{callback = Callback, value = {Sum, Alarm} = Before} = Run, Copy, Entity) ->
    #{changes := Changes, deletes := Deletes, continues := Continues, alarms := Alarms} = Script,
    #now{unix_ms = Now} = holt_sim:clocks(holt_sim_entity:node_of(Copy)),
    Amount = hd([holt_sim:id() || Changes] ++ [0]),
    Set = [{Now + Ms, element(1, message(Later))} || {Ms, Later} <- Alarms],
    Value = {Sum + Amount, hd(Set ++ [Alarm])},
    Continued = [message(Later) || Later <- Continues],
    Actions =
        [{continue, Message} || Message <- Continued] ++
            [{alarm, {at, At}} || {At, _} <- Set] ++
            [hibernate || map_get(then, Script) =:= hibernate],
    Casts = [{{sim, To}, message(Later)} || {To, Later} <- map_get(casts, Script)],
    [
        holt_sim_entity:post(Copy, {request, #request{operation = {info, message(Later)}}})
     || Later <- map_get(infos, Script)
    ],
    {ok, Outcome} = holt_entity_result:parse(Callback, result(Script, Value, Actions, Run, Copy)),
    holt_sim_check:ran(Copy, #{
        id => Id,
        entity => Entity,
        callback => Callback,
        amount => Amount,
        deletes => Deletes,
        owes => [Owed || {_, {Owed, _}} <- Casts] ++ [Owed || {Owed, _} <- Continued]
    }),
    IsSame = Value =:= Before andalso Callback =/= handle_alarm,
    {ok, Outcome#outcome{
        dumped = hd([same || Deletes orelse IsSame] ++ [{dumped, Value}]),
        casts = lists:foldl(fun add_cast/2, #{}, Casts),
        is_deleted = Deletes
    }}.

add_cast({Receiver, Message}, Casts) ->
    {Kind, Earlier} = maps:get(Receiver, Casts, {<<"sim">>, []}),
    Casts#{Receiver => {Kind, [Message | Earlier]}}.

result(#{defers := true}, Value, Actions, #run{caller = {_, Tag}}, Copy) ->
    Reply = fun() -> holt_sim_entity:post(Copy, {reply, Tag, ok}) end,
    holt_sim:at(one_of([0, 100, 8000]), world, Reply),
    {noreply, Value, Actions};
result(#{then := stop}, Value, [], #run{caller = {_, _}}, _Copy) ->
    {stop, normal, ok, Value};
result(#{then := stop}, Value, [], _Run, _Copy) ->
    {stop, normal, Value};
result(_Script, Value, Actions, #run{caller = {_, _}}, _Copy) ->
    {reply, ok, Value, Actions};
result(_Script, Value, Actions, _Run, _Copy) ->
    {noreply, Value, Actions}.
