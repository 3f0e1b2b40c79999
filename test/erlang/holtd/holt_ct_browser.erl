%% SPDX-License-Identifier: Apache-2.0
%% @doc Drives headless Chromium through the DevTools protocol on a pipe.
%%
%% The browser resolves no host names, and exits when the pipe closes.
-module(holt_ct_browser).

-export([with_page/3, eval/2, await/3, screenshot/2]).

with_page(Directory, Url, Fun) ->
    Chromium = os:find_executable(os:getenv("CHROMIUM", "chromium")),
    is_list(Chromium) orelse error("no chromium: run tools/require test-all, or set CHROMIUM"),
    Args = [
        "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
        "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--disable-dev-shm-usage",
        "--window-size=1100,800", "--hide-scrollbars", "--log-level=3",
        "--remote-debugging-pipe", "--user-data-dir=" ++ Directory, "about:blank"
        | ["--no-sandbox" || os:cmd("id -u") =:= "0\n"]
    ],
    Port = open_port({spawn_executable, Chromium}, [
        {args, Args}, nouse_stdio, binary, exit_status
    ]),
    put(?MODULE, <<>>),
    try
        Target = command({Port, ""}, "Target.createTarget", ["'url':'", Url, "'"]),
        Attach = ["'flatten':true,'targetId':'", field("targetId", Target), "'"],
        Session = field("sessionId", command({Port, ""}, "Target.attachToTarget", Attach)),
        Fun({Port, Session})
    after
        catch port_close(Port)
    end.

%% @doc Returns the value of a JavaScript expression as a string, or `{error, Reply}'.
%%
%% Both travel percent-encoded, because OTP 25 has no JSON module.
eval(Page, Expression) ->
    Quoted = uri_string:quote(unicode:characters_to_binary(Expression)),
    Code = ["encodeURIComponent(eval(decodeURIComponent(`", Quoted, "`)))"],
    case field("value", command(Page, "Runtime.evaluate", ["'expression':'", Code, "'"])) of
        {error, _} = Error -> Error;
        Value -> unicode:characters_to_list(uri_string:unquote(Value))
    end.

await(Page, Expression, Expected) ->
    Text = unicode:characters_to_list(Expected),
    holt_ct:wait_until(
        fun() ->
            Value = eval(Page, Expression),
            Value =:= Text orelse {Value, Text}
        end,
        60000
    ).

screenshot(Page, File) ->
    Reply = command(Page, "Page.captureScreenshot", "'captureBeyondViewport':true"),
    ok = file:write_file(File, base64:decode(field("data", Reply))).

%% Params is JSON with single quotes.
command({Port, Session}, Method, Params) ->
    Id = integer_to_list(erlang:unique_integer([positive, monotonic])),
    Json = [
        ["{'id':", Id, [[",'sessionId':'", Session, "'"] || Session =/= ""]],
        [",'method':'", Method, "','params':{", Params, "}}", 0]
    ],
    true = port_command(Port, string:replace(Json, "'", "\"", all)),
    reply(Port, ["{\"id\":", Id, ","], get(?MODULE)).

reply(Port, Prefix, Buffer) ->
    case binary:split(Buffer, <<0>>) of
        [Message, Rest] ->
            put(?MODULE, Rest),
            case string:prefix(Message, Prefix) of
                nomatch -> reply(Port, Prefix, Rest);
                _ -> Message
            end;
        [_] ->
            receive
                {Port, {data, Data}} -> reply(Port, Prefix, <<Buffer/binary, Data/binary>>);
                {Port, {exit_status, Status}} -> error({chromium_exited, Status})
            after 120000 -> error(chromium_timeout)
            end
    end.

field(Name, Reply) ->
    case re:run(Reply, [$", Name, "\":\"([^\"]*)"], [{capture, all_but_first, binary}]) of
        {match, [Value]} -> Value;
        nomatch -> {error, Reply}
    end.
