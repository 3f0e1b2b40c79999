%% SPDX-License-Identifier: Apache-2.0
%% @doc The daemon's configuration file, as editors save it and as people mistype it.
-module(holt_config_file_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

all() ->
    [
        typos_have_their_line,
        unfinished_files_are_refused,
        every_form_is_read_alike,
        a_missing_elixir_prefix_is_logged
    ].

init_per_suite(Config) ->
    holt_ct_daemon:init_suite(Config).

end_per_suite(_Config) ->
    ok.

init_per_testcase(Case, Config) ->
    holt_ct_daemon:init_case(Case, Config).

typos_have_their_line(Config) ->
    [
        refused(Config, Save(Before ++ ["typo = 1" | After]), N + 1, "no such option 'typo'")
     || Save <- forms(),
        N <- lists:seq(0, length(lines())),
        {Before, After} <- [lists:split(N, lines())]
    ],
    [
        refused(Config, Text, 1, "a value is missing")
     || Text <- ["name =\n# a\nsname = true", "name =\ninstance a {}", "instance a { keys =\n}"]
    ],
    [
        refused(Config, Text, 1, "incomplete")
     || Text <- ["sname\n\nname = a", "peers = { a@b\nc@d }", "instance a\nkeys = map }"]
    ],
    Spread = "name\n=\na\ninstance\nb\n{\n}\npeers\n+=\n{\na@b\n,\nc@d\n}",
    ?assertMatch({0, _}, holtd(write(Config, Spread))),
    refused(Config, "/* a\n b */\npeers = { # c\n a@b, // d\n e\n}\n", 5, "a node name").

unfinished_files_are_refused(Config) ->
    refused(Config, "# a\ninstance a {\n keys = map # }\n", 2, "add the missing }"),
    refused(Config, "instance a {}\ninstance b {\ninstance c {}\n", 2, "add the missing }"),
    refused(Config, "# a\ninstance a {} }\n", 2, "closing brace"),
    refused(Config, "\nname = \"a@b\nlog_level = \"info\"\n", 2, "add the missing quote"),
    refused(Config, "\n'a\\", 2, "add the missing quote"),
    refused(Config, "\n/* a\ninstance a {}\n", 2, "add */"),
    refused(Config, <<"instance \x{201c}a\x{201d} {}"/utf8>>, 1, "typographic quote"),
    {2, Output} = holtd(write(Config, <<"\x{feff}sname = true"/utf16-little>>)),
    ?assertNotEqual(nomatch, string:find(Output, "save it as UTF-8")).

every_form_is_read_alike(Config) ->
    lists:foreach(
        fun(Save) ->
            File = write(Config, Save(lines())),
            Daemon = holt_ct_daemon:start_daemon(Config, ["--config", File]),
            _ = holt_daemon:port_of(Daemon),
            {0, Status} = holt_ct_daemon:holt(Config, Daemon, ["status"]),
            ?assertMatch(
                [_, ["'a#{\"/*'", "map" | _], ["'b//c'", "group" | _], ["'d#'", "map" | _], _],
                [string:lexemes(Line, "\t") || Line <- string:lexemes(Status, "\n")]
            ),
            holt_daemon:stop(Daemon)
        end,
        forms()
    ).

a_missing_elixir_prefix_is_logged(Config) ->
    File = write(Config, "instance Elixir.A {} instance B.C {}"),
    Daemon = holt_ct_daemon:start_daemon(Config, ["--config", File]),
    _ = holt_daemon:port_of(Daemon),
    Line = holt_daemon:await_line("names an Erlang atom", Daemon),
    ?assert(lists:suffix("write Elixir.B.C", Line), Line),
    holt_test_daemon:kill(Daemon).

lines() ->
    [
        "log_level = info# it's a comment {",
        "// another \"",
        "",
        "/* a third */ instance \"a#{\\\"/*\" {",
        "  keys = 'map' # }",
        "}",
        "instance b//c { keys = group }",
        "instance ${HOLT_UNSET_VARIABLE:-d#} { keys = map }"
    ].

forms() ->
    [
        fun(Lines) -> lists:join("\n", Lines) end,
        fun(Lines) -> [<<16#feff/utf8>> | [[Line, "\r\n"] || Line <- Lines]] end,
        fun(Lines) -> [[Line, "\r"] || Line <- Lines] end,
        fun(Lines) -> [[string:replace(Line, " ", "\xc2\xa0", all), "\n"] || Line <- Lines] end
    ].

refused(Config, Text, Line, Message) ->
    File = write(Config, Text),
    {2, Output} = holtd(File),
    ?assert(lists:prefix(lists:concat(["holtd: ", File, ":", Line, ": "]), Output), {Line, Output}),
    ?assertNotEqual(nomatch, string:find(Output, Message), Output).

write(Config, Text) ->
    File = filename:join(proplists:get_value(priv_dir, Config), "holtd.conf"),
    ok = file:write_file(File, Text),
    File.

%% With --version, it exits even if it accepts the file.
holtd(File) ->
    holt_daemon:command(holt_test_daemon:program("holtd"), ["--config", File, "--version"]).
