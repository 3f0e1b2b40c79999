%% SPDX-License-Identifier: Apache-2.0
%% @doc The conductor of the benchmarks: it is no node itself, and says what runs where.
-module(holt_bench).

-export([main/1]).

%% All who can be compared with, as far as they are there.
-define(OTHERS, [
    elixir, syn, gproc, horde, swarm, tracker, group, delta_crdt, libring, postgrex, exqlite
]).

%% @doc `main([WorkFolder, EbinFolder, Commit, Rounds | Sections])'.
-spec main([string()]) -> no_return().
main([Work, Ebin, Commit, Rounds | Sections]) ->
    try
        Run = run(Commit, list_to_integer(Rounds)),
        ok = announce(Run),
        ok = bench_rows:start(),
        Setup = bench_nodes:setup(Work, Ebin),
        Results = [
            begin
                Start = erlang:monotonic_time(second),
                Result = section(list_to_atom(Section), Setup, list_to_integer(Rounds)),
                ok = report(Run),
                io:format("~n~s: ~b s~n", [Section, erlang:monotonic_time(second) - Start]),
                Result
            end
         || Section <- Sections
        ],
        halt(length([missed || missed <- Results]))
    catch
        Class:Reason:Stack ->
            io:format("~nbench: ~tP~n~tP~n", [{Class, Reason}, 30, Stack, 60]),
            halt(1)
    end.

%% After each section, for a run that does not come to its end.
report(Run) ->
    Rows = bench_rows:all(),
    [ok = bench_report:json(File, Run, Rows) || File <- file_of("JSON")],
    [ok = bench_report:markdown(File, described(Run), Rows) || File <- file_of("MARKDOWN")],
    [ok = bench_report:chart(File, described(Run), Rows) || File <- file_of("CHART")],
    ok.

file_of(Variable) ->
    [File || File <- [os:getenv(Variable, "")], File =/= ""].

section(distant_database, Setup, Rounds) -> bench_distant_database:section(Setup, Rounds);
section(distant_peer, Setup, Rounds) -> bench_distant_peer:section(Setup, Rounds);
section(lookup, Setup, Rounds) -> bench_lookup:section(Setup, Rounds);
section(via, Setup, Rounds) -> bench_via:section(Setup, Rounds);
section(scale, Setup, Rounds) -> bench_scale:section(Setup, Rounds);
section(millions, Setup, Rounds) -> bench_millions:section(Setup, Rounds);
section(busy, Setup, Rounds) -> bench_busy:section(Setup, Rounds);
section(register, Setup, Rounds) -> bench_register:section(Setup, Rounds);
section(visible, Setup, Rounds) -> bench_visible:section(Setup, Rounds);
section(bulk, Setup, Rounds) -> bench_bulk:bulk(Setup, Rounds);
section(join, Setup, Rounds) -> bench_bulk:join(Setup, Rounds);
section(death, Setup, Rounds) -> bench_death:death(Setup, Rounds);
section(presence, Setup, Rounds) -> bench_death:presence(Setup, Rounds);
section(registry, Setup, Rounds) -> bench_registry:section(Setup, Rounds);
section(fields, Setup, Rounds) -> bench_fields:section(Setup, Rounds);
section(hot_paths, Setup, Rounds) -> bench_hot_paths:section(Setup, Rounds);
section(groups, Setup, Rounds) -> bench_groups:section(Setup, Rounds);
section(rooms, Setup, Rounds) -> bench_rooms:section(Setup, Rounds);
section(children, Setup, Rounds) -> bench_children:section(Setup, Rounds);
section(named, Setup, Rounds) -> bench_children:named(Setup, Rounds);
section(failover, Setup, Rounds) -> bench_children:failover(Setup, Rounds);
section(stops, Setup, Rounds) -> bench_stops:stops(Setup, Rounds);
section(type_stops, Setup, Rounds) -> bench_type_stops:section(Setup, Rounds);
section(neighbours, Setup, Rounds) -> bench_stops:neighbours(Setup, Rounds);
section(previous, Setup, Rounds) -> bench_children:previous(Setup, Rounds);
section(names, Setup, Rounds) -> bench_registered:section(Setup, Rounds);
section(moves, Setup, Rounds) -> bench_moves:section(Setup, Rounds);
section(listing, Setup, Rounds) -> bench_listing:section(Setup, Rounds);
section(first_call, Setup, Rounds) -> bench_first_call:section(Setup, Rounds);
section(by_via, Setup, Rounds) -> bench_by_via:section(Setup, Rounds);
section(lifecycle, Setup, Rounds) -> bench_lifecycle:section(Setup, Rounds);
section(casts, Setup, Rounds) -> bench_casts:section(Setup, Rounds);
section(entities, Setup, Rounds) -> bench_entities:section(Setup, Rounds);
section(index, Setup, Rounds) -> bench_queries:section(index, Setup, Rounds);
section(pages, Setup, Rounds) -> bench_queries:section(pages, Setup, Rounds);
section(alarms, Setup, Rounds) -> bench_queries:section(alarms, Setup, Rounds);
section(tasks, Setup, Rounds) -> bench_tasks:section(calls, Setup, Rounds);
section(many_tasks, Setup, Rounds) -> bench_tasks:section(many, Setup, Rounds);
section(no_tasks, Setup, Rounds) -> bench_tasks:section(none, Setup, Rounds);
section(chat, Setup, Rounds) -> bench_chat:section(Setup, Rounds);
section(sqlite, Setup, Rounds) -> bench_sqlite:section(saves, Setup, Rounds);
section(sqlite_pages, Setup, Rounds) -> bench_sqlite:section(pages, Setup, Rounds);
section(copy, Setup, Rounds) -> bench_sqlite:section(copy, Setup, Rounds);
section(application, Setup, Rounds) -> bench_application:section(Setup, Rounds);
section(many_entities, Setup, Rounds) -> bench_many_entities:section(Setup, Rounds);
section(crdt, Setup, Rounds) -> bench_crdt:section(Setup, Rounds);
section(ring, Setup, Rounds) -> bench_ring:section(Setup, Rounds);
section(snapshots, Setup, Rounds) -> bench_snapshot:section(Setup, Rounds);
section(cnode, Setup, Rounds) -> bench_cnode:section(Setup, Rounds);
section(stalls, Setup, _Rounds) -> bench_stalls:section(Setup).

%%--------------------------------------------------------------------
%% What is measured, and where

run(Commit, Rounds) ->
    {{Year, Month, Day}, {Hour, Minute, _}} = calendar:universal_time(),
    Time = io_lib:format("~b-~2..0b-~2..0b ~2..0b:~2..0b UTC", [Year, Month, Day, Hour, Minute]),
    #{
        time => Time,
        commit => Commit,
        rounds => Rounds,
        processor => processor(),
        processors => erlang:system_info(logical_processors),
        load => load(),
        otp => erlang:system_info(otp_release),
        erts => erlang:system_info(version),
        flavor => erlang:system_info(emu_flavor),
        others => [
            #{name => Name, version => bench_peers:version(Other)}
         || {Other, Name} <- bench_peers:titles(?OTHERS)
        ]
    }.

announce(#{others := Others} = Run) ->
    io:format("~ts~n", [lists:join("\n", described(Run))]),
    Missing = [Name || #{name := Name, version := none} <- Others],
    [
        io:format("left out, as ERL_LIBS does not lead to them: ~s~n", [lists:join(", ", Missing)])
     || Missing =/= []
    ],
    io:format("ratio = holt / the other, within a round; below 1: holt takes less~n").

%% In lines.
described(#{time := Time, commit := Commit, rounds := Rounds, load := Load} = Run) ->
    #{processor := Processor, processors := Count} = Run,
    #{otp := Otp, erts := Erts, flavor := Flavor} = Run,
    Present = [
        [Name, " ", Version]
     || #{name := Name, version := Version} <- maps:get(others, Run), Version =/= none
    ],
    [
        io_lib:format("~s, commit ~s, ~b rounds", [Time, Commit, Rounds]),
        io_lib:format("~s, ~b processors, load ~s; OTP ~s, erts ~s, ~s", [
            Processor, Count, Load, Otp, Erts, Flavor
        ])
        | [lists:join(", ", Present) || Present =/= []]
    ].

processor() ->
    case file:read_file("/proc/cpuinfo") of
        {ok, Text} ->
            case re:run(Text, "model name\\s*:\\s*(.*)", [{capture, [1], list}]) of
                {match, [Model]} -> string:trim(Model);
                nomatch -> erlang:system_info(system_architecture)
            end;
        {error, _} ->
            erlang:system_info(system_architecture)
    end.

load() ->
    case file:read_file("/proc/loadavg") of
        {ok, Text} -> hd(string:split(Text, " "));
        {error, _} -> "unknown"
    end.
