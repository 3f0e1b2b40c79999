%% SPDX-License-Identifier: Apache-2.0
%% @doc Checks the Erlang API reference: its examples run, and the shell can show it.
-module(holt_doc_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

all() ->
    [examples_run, wrong_example_fails] ++
        [Case || has_doc_attributes(), Case <- [exports_are_documented, markup_is_converted]].

init_per_suite(Config) ->
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_suite(_Config) ->
    application:stop(holt).

examples_run(_Config) ->
    Examples = lists:flatmap(fun examples/1, public_sources()),
    ?assert(length(Examples) > 50),
    ?assertEqual([], [{Text, Why} || Text <- Examples, Why <- [run(Text)], Why =/= shutdown]).

wrong_example_fails(_Config) ->
    ?assertEqual(shutdown, run("1> A = 1.\n2> A +\n    1.\n2\n")),
    ?assertMatch({{assertEqual, _}, _}, run("1> A = 1.\n2> A + 1.\n3\n")),
    ?assertMatch({{badmatch, 1}, _}, run("1> 2 = 1.\n")).

exports_are_documented(_Config) ->
    Modules = [list_to_atom(filename:basename(File, ".erl")) || File <- public_sources()],
    ?assert(lists:member(holt_registry, Modules)),
    lists:foreach(
        fun(Module) ->
            {ok, {docs_v1, _, _, _, ModuleDoc, _, Docs}} = code:get_doc(Module),
            ?assertMatch({_, #{<<"en">> := _}}, {Module, ModuleDoc}),
            Missing = [{F, A} || {{function, F, A}, _, _, none, _} <- Docs, F =/= behaviour_info],
            ?assertEqual({Module, []}, {Module, Missing})
        end,
        Modules
    ).

markup_is_converted(_Config) ->
    {ok, {docs_v1, _, _, _, _, _, Docs} = Chunk} = code:get_doc(holt_registry),
    [#{<<"en">> := Text}] = [Doc || {{function, register, 4}, _, _, Doc, _} <- Docs],
    [
        ?assertNotEqual({Part, nomatch}, {Part, string:find(Text, Part)})
     || Part <- ["`register/3`", "\n## Options\n", "\n- `pid`: the", "\n```erlang\n1> {ok, _}"]
    ],
    ?assertEqual([hidden], [Doc || {{function, decode, 1}, _, _, Doc, _} <- Docs]),
    ?assertMatch([#{}], [Doc || {{type, key, 0}, _, _, Doc, _} <- Docs]),
    Shown = shell_docs:render(holt_registry, lookup, 2, Chunk, #{ansi => false}),
    ?assertNotEqual(nomatch, string:find(Shown, "pairs registered under")).

%%--------------------------------------------------------------------
%% Helpers

has_doc_attributes() ->
    list_to_integer(erlang:system_info(otp_release)) >= 27.

public_sources() ->
    Files = filelib:wildcard(filename:join(filename:dirname(?FILE), "../../../src/**/*.erl")),
    [File || File <- Files, string:find(read(File), "{parse_transform, holt_doc}") =/= nomatch].

read(File) ->
    {ok, Text} = file:read_file(File),
    Text.

%% An example is a code block that starts with the prompt `1>'.
examples(File) ->
    Options = [global, dotall, {capture, all_but_first, list}],
    case re:run(read(File), "%% ```\n(%%   1> .*?)%% '''", Options) of
        {match, Blocks} ->
            [re:replace(B, "^%%   ", "", [global, multiline, {return, list}]) || [B] <- Blocks];
        nomatch ->
            []
    end.

%% Runs an example in its own process, whose exit also stops the instances that it has started.
run(Example) ->
    [[] | Steps] = re:split(Example, "^[0-9]+> ", [multiline, {return, list}]),
    {Pid, Monitor} = spawn_monitor(fun() ->
        _ = lists:foldl(fun step/2, erl_eval:new_bindings(), Steps),
        exit(shutdown)
    end),
    receive
        {'DOWN', Monitor, process, Pid, Reason} ->
            Instances = fun() -> maps:get(instances, holt_cluster:info()) end,
            _ = Reason =:= shutdown andalso holt_ct:await_equal([], Instances),
            Reason
    after 60000 -> error({timeout, Example})
    end.

%% A step is an expression, optionally followed by its result.
step(Step, Bindings) ->
    [Expression, Result] = string:split(Step, ".\n"),
    {value, Value, Next} = evaluate(Expression, Bindings),
    _ = Result =:= "" orelse ?assertEqual(element(2, evaluate(Result, Next)), Value),
    Next.

evaluate(Text, Bindings) ->
    {ok, Tokens, _} = erl_scan:string(Text ++ "."),
    {ok, Expressions} = erl_parse:parse_exprs(Tokens),
    erl_eval:exprs(Expressions, Bindings).
