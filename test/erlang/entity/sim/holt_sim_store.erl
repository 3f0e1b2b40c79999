%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's database, which behaves as holt_store_postgres does, and the writers.
-module(holt_sim_store).

-export([start_writer/1, submit/4, to_writer/2, load/1, rows/0]).

-import(holt_sim, [at/3, between/2, fetch/2, update/3]).

-include("entity/core/holt_entity.hrl").
-include("store/core/holt_writer.hrl").

-define(PROFILE, #profile{id = sim, store = sim, ms = 4000, places = {1, 2}, is_batching = true}).

%%--------------------------------------------------------------------
%% Writers

start_writer(Node) ->
    put({writer, Node}, holt_writer_core:new(holt_sim:now())).

load(Node) ->
    fetch({load, Node}, #{}).

submit(Node, Copy, Entity, #job{number = Number} = Job) ->
    at(0, Node, fun() ->
        put({last_job, Copy}, Number),
        step(Node, {submit, Copy, ?PROFILE, holt_entity_key:encode(Entity), Job})
    end).

to_writer(Node, Event) ->
    at(0, Node, fun() -> step(Node, Event) end).

step(Node, Event) ->
    {Writer, Effects} = holt_writer_core:step(Event, holt_sim:now(), get({writer, Node})),
    put({writer, Node}, Writer),
    lists:foreach(fun(Effect) -> execute(Effect, Node) end, Effects).

execute({start, Id, Copies, {_Store, Operation, Calls}}, Node) ->
    Jobs = [{{Copy, get({last_job, Copy})}, Call} || {Copy, Call} <- lists:zip(Copies, Calls)],
    Finish = fun(Results) -> step(Node, {finished, Id, Results, 0}) end,
    statement(Operation, Jobs, {Node, Id}, Finish);
execute({acknowledge, Copy, {Number, Result, Replies}}, _Node) ->
    [reply(From, Reply) || {From, Reply} <- Replies],
    holt_sim_entity:acknowledge(Copy, Number, Result);
execute({kill, Id}, Node) ->
    put({killed, {Node, Id}}, true);
execute({timer, Ms, Timer}, Node) ->
    at(Ms, Node, fun() -> step(Node, {timer, Timer}) end);
execute({publish, _Store, Load}, Node) ->
    put({load, Node}, Load);
execute({monitor, _Copy}, _Node) ->
    ok.

reply({courier, Courier}, Event) -> holt_sim_courier:post(Courier, Event);
reply(From, Reply) -> holt_sim_client:reply(From, Reply).

%%--------------------------------------------------------------------
%% Statements

%% A first save is two statements, between which its node can freeze.
statement(save, Jobs, Process, Finish) ->
    Keys = [Key || {_, [Key, 0 | _]} <- Jobs],
    Reserve = fun() -> maps:from_list([{Key, reserve(Key, Process)} || Key <- Keys]) end,
    Update = fun
        ({_, #{} = Reserved}) ->
            write(fun save/2, [with_token(Job, Reserved) || Job <- Jobs], Process, Finish);
        (Failure) ->
            Finish([failure(Failure) || _ <- Jobs])
    end,
    case Keys of
        [] -> Update({ok, #{}});
        _ -> sql(Reserve, Process, Update)
    end;
statement(delete, Jobs, Process, Finish) ->
    write(fun delete/2, Jobs, Process, Finish);
statement(Operation, Jobs, Process, Finish) ->
    Run = fun() -> [read(Operation, Job, Call) || {Job, Call} <- Jobs] end,
    sql(Run, Process, fun
        ({_, Results}) -> Finish(Results);
        (Failure) -> Finish([failure(Failure) || _ <- Jobs])
    end).

with_token({Job, [Key, 0, Data, Due]}, Reserved) ->
    case {map_get(Key, Reserved), holt_entity_row:placeholder()} of
        {{ok, Token}, Data} -> {done, {ok, Token}};
        {{ok, Token}, _} -> {Job, [Key, Token, Data, Due]};
        {fenced, _} -> {done, fenced}
    end;
with_token(Job, _Reserved) ->
    Job.

write(Write, Jobs, Process, Finish) ->
    Run = fun() -> [Job =:= done orelse Write(Job, Call) || {Job, Call} <- Jobs] end,
    Answer = fun
        ({How, Results}) -> Finish([written(How, R, Job) || {R, Job} <- lists:zip(Results, Jobs)]);
        (Failure) -> Finish([written(Failure, failure(Failure), Job) || Job <- Jobs])
    end,
    sql(Run, Process, Answer).

written(_How, _Result, {done, Result}) -> Result;
written(resent, fenced, {_, [_, Token | _]}) -> {in_doubt, Token, fenced};
written(closed, Failure, {_, [_, Token | _]}) -> {in_doubt, Token, Failure};
written(_How, Result, _Job) -> Result.

failure(closed) -> {transient, closed};
failure(busy) -> {transient, busy};
failure(broken) -> {unknown, broken}.

%% Calls `Then' with `{ok | resent, Result}' or a failure, unless the writer has given up.
sql(Run, {Node, _} = Process, Then) ->
    Return = fun(Answer) ->
        holt_sim:is_troubled(freeze) andalso holt_sim:chance(20) andalso holt_sim:freeze(Node),
        at(between(0, 2), Node, fun() -> get({killed, Process}) =:= true orelse Then(Answer) end)
    end,
    Faults = [twice, late, lost, hangs, busy, broken],
    case holt_sim:is_troubled(store) andalso holt_sim:one_of(Faults) of
        false -> at(between(0, 3), world, fun() -> Return({ok, Run()}) end);
        twice -> at(1, world, Run), at(between(1, 20), world, fun() -> Return({resent, Run()}) end);
        late -> at(holt_sim:delay(), world, Run), Return(closed);
        lost -> at(1, world, fun() -> Run(), Return(closed) end);
        hangs -> at(holt_sim:delay(), world, fun() -> Return({ok, Run()}) end);
        busy -> Return(busy);
        broken -> at(1, world, fun() -> holt_sim:chance(50) andalso Run(), Return(broken) end)
    end.

%%--------------------------------------------------------------------
%% The table: `Key => {Token, Data, Due}'

rows() ->
    fetch(rows, #{}).

token(Key) ->
    element(1, maps:get(Key, rows(), {0, none, none})).

put_row(Key, Data, Due) ->
    Token = holt_sim:id(),
    update(rows, #{}, fun(Rows) -> Rows#{Key => {Token, Data, Due}} end),
    Token.

reserve(Key, {Node, _}) ->
    Blank = holt_entity_row:placeholder(),
    case rows() of
        #{Key := {_, Blank, Due}} ->
            {ok, put_row(Key, Blank, Due)};
        #{Key := _} ->
            fenced;
        #{} ->
            #now{unix_ms = Now} = holt_sim:clocks(Node),
            {ok, put_row(Key, Blank, holt_entity_due:of_placeholder(Now))}
    end.

read(acquire, {Copy, _}, [Key, none]) ->
    case rows() of
        #{Key := {_, Data, Due}} ->
            holt_sim_check:taken_over(Key, Copy),
            {ok, put_row(Key, Data, Due), Data};
        #{} ->
            {ok, 0, none}
    end;
read(renew, _Job, [Key, Token, none]) ->
    case token(Key) of
        Token -> ok;
        _ -> fenced
    end.

save(Job, [Key, Token, Data, Due]) ->
    case token(Key) of
        Token ->
            holt_sim_check:written(Job, Key, Data),
            {ok, put_row(Key, Data, Due)};
        _ ->
            fenced
    end.

delete(Job, [Key, Token]) ->
    case token(Key) of
        Token ->
            holt_sim_check:written(Job, Key, none),
            update(rows, #{}, fun(Rows) -> maps:remove(Key, Rows) end);
        _ ->
            fenced
    end.
