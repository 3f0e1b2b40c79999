%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's writers, whose statements go to holt_sim_sql or holt_sim_map.
-module(holt_sim_store).

-export([start_writer/1, submit/4, to_writer/2, abandon/1, load/2, poll/1, rows/0]).

-import(holt_sim, [at/3, between/2, fetch/2]).

-include("holt_sim.hrl").

start_writer(Node) ->
    put({writer, Node}, holt_writer_core:new(holt_sim:now())).

load(Node, Entity) ->
    fetch({load, Node, type(Entity)}, #{}).

submit(Node, Copy, Entity, #job{number = Number} = Job) ->
    at(0, Node, fun() ->
        put({last_job, Copy}, Number),
        Key = holt_entity_key:encode(Entity),
        step(Node, {submit, Copy, profile(type(Entity)), Key, numbered(Copy, Job)})
    end).

%% The writer does not look at a row's time, which thus shows the job that a statement saves.
numbered(Copy, #job{operation = {save, Row, Due}, number = Number} = Job) ->
    note_write(Copy, Number),
    Job#job{operation = {save, Row, {Due, Number}}};
numbered(Copy, #job{operation = Operation, number = Number} = Job) ->
    Operation =:= delete andalso note_write(Copy, Number),
    Job.

note_write(Copy, Number) ->
    Previous = put({last_write_job, Copy}, Number),
    put({covers, Copy, Previous}, Number - 1).

%% A save covers all jobs before the next write.
last_job(Copy, {_Type, [_Key, _Token, _Row, {_Due, Number}]}) ->
    fetch({covers, Copy, Number}, get({last_job, Copy}));
last_job(Copy, _Call) ->
    get({last_job, Copy}).

%% To the writer, the entities are of several types.
type(Entity) ->
    Entity rem holt_sim:setting(types).

profile(Type) ->
    Profile = #profile{id = Type, store = Type, ms = 4000, places = {1, 2}, is_batching = true},
    case holt_sim:setting(store) of
        map -> Profile#profile{places = unlimited, is_batching = false};
        custom -> Profile;
        postgres -> Profile#profile{table = table, uses_up_tokens = true}
    end.

abandon(Node) ->
    [to_writer(Node, {abandon, profile(type(N))}) || N <- lists:seq(1, holt_sim:setting(types))].

to_writer(Node, Event) ->
    at(0, Node, fun() -> step(Node, Event) end).

step(Node, Event) ->
    holt_sim_jobs:event(Event),
    {Writer, Effects} = holt_writer_core:step(Event, holt_sim:now(), get({writer, Node})),
    put({writer, Node}, Writer),
    holt_sim_jobs:stepped(Event, Effects),
    lists:foreach(fun(Effect) -> execute(Effect, Node) end, Effects).

execute({start, Id, Copies, {trial, _Refusals}}, Node) ->
    put({is_shared, {Node, Id}}, false),
    Finish = fun(Result) -> step(Node, {finished, Id, [Result || _ <- Copies], 0}) end,
    holt_sim_sql:trial({Node, Id}, Finish);
execute({start, Id, Copies, {Operation, Given}}, Node) ->
    Calls = [encoded(Operation, Call) || {_Type, Call} <- Given],
    IsShared = length(lists:ukeysort(1, Given)) > 1,
    Jobs = lists:zip([{Copy, last_job(Copy, Of)} || {Copy, Of} <- lists:zip(Copies, Given)], Calls),
    [
        put({index, Copy, Number}, holt_writer_row:index(Row))
     || {{{Copy, Number}, _}, {_, [_, _, Row, _]}} <- lists:zip(Jobs, Given), Operation =:= save
    ],
    Keys = [Key || [Key | _] <- Calls],
    ?ENSURE(length(lists:usort(Keys)) =:= length(Keys), {key_twice_in_statement, Keys}),
    [holt_sim_jobs:starts(Copy, Call) || {{Copy, _}, Call} <- Jobs],
    ?ENSURE(not IsShared orelse holt_sim:setting(store) =:= postgres, {types_mixed, Keys}),
    Finish = fun(Results) ->
        step(Node, {finished, Id, lists:zipwith(fun with_size/2, Results, Calls), 0})
    end,
    case holt_sim:setting(store) of
        map ->
            Return = fun(Result) -> at(between(0, 1), Node, fun() -> Finish([Result]) end) end,
            holt_sim_map:statement(Operation, hd(Jobs), Node, Return);
        _ ->
            put({is_shared, {Node, Id}}, IsShared),
            holt_sim_sql:statement(Operation, Jobs, {Node, Id}, Finish)
    end;
execute({acknowledge, Copy, {Number, Result, Replies}}, _Node) ->
    holt_sim_jobs:acknowledged(Copy, Number, Result),
    holt_sim_constraint:acknowledged(Result),
    case Result of
        {error, Why} -> holt_sim_states:failed(Copy, Number, Why);
        _ -> is_tuple(Result) andalso holt_sim_map:acknowledged(Copy)
    end,
    [holt_sim_constraint:failed(From, Error) || {From, {error, Error}} <- Replies],
    [reply(From, Reply) || {From, Reply} <- Replies],
    holt_sim_entity:acknowledge(Copy, Number, Result);
execute({kill, Id}, Node) ->
    put({killed, {Node, Id}}, true);
execute({timer, Ms, Timer}, Node) ->
    at(Ms, Node, fun() -> step(Node, {timer, Timer}) end);
execute({publish, Type, Load}, Node) ->
    put({load, Node, Type}, Load);
execute({distance, _TripMs}, _Node) ->
    ok;
execute({monitor, _Copy}, _Node) ->
    ok.

encoded(save, [Key, Token, Data, {Due, _}]) -> [Key, Token, holt_writer_row:to_binary(Data), Due];
encoded(_Operation, Call) -> Call.

with_size({ok, Token}, [_Key, _Token, Data, _Due]) -> {ok, Token, byte_size(Data)};
with_size(Result, _Call) -> Result.

reply({courier, Courier}, Event) -> holt_sim_courier:post(Courier, Event);
reply(From, Reply) -> holt_sim_client:reply(From, Reply).

%% Returns `{Key, Data, Due}' for each row that a node's poll finds.
poll(Node) ->
    case holt_sim:setting(store) of
        map -> holt_sim_map:rows(Node);
        _ -> holt_sim_sql:poll(Node)
    end.

rows() ->
    case holt_sim:setting(store) of
        map -> lists:usort(lists:flatmap(fun holt_sim_map:rows/1, holt_sim:nodes()));
        _ -> holt_sim_sql:rows()
    end.
