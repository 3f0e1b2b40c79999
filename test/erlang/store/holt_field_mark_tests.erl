%% SPDX-License-Identifier: Apache-2.0
%% @doc The stored form of a field mark, and a simulation of the nodes that change it.
-module(holt_field_mark_tests).

-include_lib("eunit/include/eunit.hrl").

-define(FIELDS, [<<"a">>, <<"b">>, <<"c">>]).
-define(TAGGED, #{has_rows => true, is_tagged => true}).

unreadable_mark_has_no_fields_test() ->
    Mark = #{<<"a">> => assumed, <<"b">> => trusted, <<"c">> => complete, <<"d">> => {pending, 7}},
    <<0, 1, Entries/binary>> = Bytes = holt_field_mark:encode(Mark),
    ?assertEqual(Mark, holt_field_mark:decode(Bytes)),
    ?assertEqual(unknown, holt_type_mark:decode(Bytes)),
    Others = [<<0, 2, Entries/binary>>, binary:part(Bytes, 0, byte_size(Bytes) - 1), <<>>],
    ?assertEqual([#{}, #{}, #{}], lists:map(fun holt_field_mark:decode/1, Others)).

tag_keeps_the_application_test() ->
    [
        ?assertEqual(Mark, holt_type_mark:decode(holt_type_mark:encode(Mark)))
     || Application <- [<<>>, <<"a">>, <<"shop_web">>],
        Plain <- [holt_type_mark:new(<<"cart">>, Application, false)],
        Mark <- [Plain, holt_type_mark:tag(Plain)]
    ].

%% Three nodes start with any fields, stop and save, while up to two runs of `reindex' advance.
every_row_has_the_complete_fields_test() ->
    Completed = lists:sum([simulate(Seed) || Seed <- lists:seq(1, 100)]),
    ?assert(Completed > 100).

simulate(Seed) ->
    _ = rand:seed(exsss, Seed),
    World = #{mark => #{}, nodes => #{}, rows => #{1 => [], 2 => []}, runs => #{}, completed => 0},
    Step = fun(Number, Before) ->
        Event = pick([start, stop, save, save, run, run, run, run, run, run]),
        #{mark := Mark, rows := Rows} = After = step(Event, Number, Before),
        Lacking = [holt_field_mark:complete(Mark) -- Fields || Fields <- maps:values(Rows)],
        ?assertEqual({Seed, Number, [[], []]}, {Seed, Number, Lacking}),
        After
    end,
    map_get(completed, lists:foldl(Step, World, lists:seq(1, 500))).

step(start, _Number, #{nodes := Nodes, mark := Mark} = World) ->
    Fields = [Field || Field <- ?FIELDS, rand:uniform(4) > 1],
    Started = holt_field_mark:at_start(Mark, Fields, ?TAGGED),
    World#{nodes := Nodes#{rand:uniform(3) => Fields}, mark := Started};
step(stop, _Number, #{nodes := Nodes} = World) ->
    World#{nodes := maps:remove(rand:uniform(3), Nodes)};
step(save, _Number, #{nodes := Nodes, rows := Rows} = World) when map_size(Nodes) > 0 ->
    World#{rows := Rows#{rand:uniform(2) := pick(maps:values(Nodes))}};
step(run, Number, #{nodes := Nodes, runs := Runs} = World) when map_size(Nodes) > 0 ->
    Id = rand:uniform(2),
    {Run, Next} = advance(maps:get(Id, Runs, idle), Number, World),
    Next#{runs := Runs#{Id => Run}};
step(_Event, _Number, World) ->
    World.

%% A run ends with its node, and so stores no row without a field that all nodes have.
advance(idle, Ticket, #{nodes := Nodes, mark := Mark} = World) ->
    {_Id, Fields} = Node = pick(maps:to_list(Nodes)),
    Begun = holt_field_mark:begin_reindex(Fields, Ticket, Mark),
    {{ask, Node, maps:with(Fields, holt_field_mark:pending(Begun))}, World#{mark := Begun}};
advance({Phase, {Id, Fields} = Node, Tickets}, _Number, #{nodes := Nodes} = World) when
    map_get(Id, Nodes) =:= Fields
->
    work(Phase, Node, Tickets, World);
advance(_OfStoppedNode, _Number, World) ->
    {idle, World}.

work(ask, Node, Tickets, #{nodes := Nodes} = World) ->
    {{1, Node, lists:foldl(fun maps:with/2, Tickets, maps:values(Nodes))}, World};
work(Row, {_Id, Fields} = Node, Tickets, #{rows := Rows} = World) when Row =< 2 ->
    {{Row + 1, Node, Tickets}, World#{rows := Rows#{Row := Fields}}};
work(3, _Node, Tickets, #{mark := Mark, completed := Count} = World) ->
    Ended = holt_field_mark:end_reindex(Tickets, Mark),
    Added = holt_field_mark:complete(Ended) -- holt_field_mark:complete(Mark),
    {idle, World#{mark := Ended, completed := Count + length(Added)}}.

pick(List) ->
    lists:nth(rand:uniform(length(List)), List).
