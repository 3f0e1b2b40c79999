%% SPDX-License-Identifier: Apache-2.0
%% @doc A logger handler that tools/watch-crashes installs on every node of a test stage.
%%
%% It appends each crash of a holt process to the file HOLT_CRASH_FILE, which fails the stage.
%% On the nodes that a test starts, it also attaches a handler to every telemetry event. The node
%% that runs the test has none, so that the code path without subscribers is tested too.
-module(holt_ct_watch).

-export([violation/1, take_crashes/2]).
-export([adding_handler/1, log/2, filter_silenced/2, handle_event/3]).

%% @doc Fails the case with a history checker's finding. Like a crash, it is never retried.
-spec violation(term()) -> no_return().
violation(Finding) ->
    _ = os:getenv("HOLT_CRASH_FILE") =/= false andalso record("violation", Finding),
    error({violation, Finding}).

%% @doc Runs `Fun', and returns the crashes on `Node' meanwhile instead of failing the stage.
-spec take_crashes(node(), fun(() -> term())) -> binary().
take_crashes(Node, Fun) ->
    Stage = os:getenv("HOLT_CRASH_FILE"),
    File = Stage ++ "." ++ atom_to_list(Node),
    ok = file:write_file(File, <<>>),
    true = holt_ct:call(Node, os, putenv, ["HOLT_CRASH_FILE", File]),
    _ = Fun(),
    true = holt_ct:call(Node, os, putenv, ["HOLT_CRASH_FILE", Stage]),
    {ok, Crashes} = file:read_file(File),
    ok = file:delete(File),
    Crashes.

-spec adding_handler(logger:handler_config()) -> {ok, logger:handler_config()}.
adding_handler(Config) ->
    _ = init:get_argument(user) =:= {ok, [["peer"]]} andalso has_holt() andalso attach(),
    {ok, Config}.

-spec attach() -> pid().
attach() ->
    ok = application:set_env(holt, telemetry, {?MODULE, handle_event}, [{persistent, true}]),
    %% The logger is waiting for this callback, so another process has to configure it.
    spawn(fun() ->
        ok = logger:add_primary_filter(?MODULE, {fun ?MODULE:filter_silenced/2, []}),
        ok = logger:set_module_level(proc_lib, error)
    end).

%% A test that silences the log must not hide crash reports from this module.
-spec filter_silenced(logger:log_event(), []) -> stop | ignore.
filter_silenced(#{msg := {report, #{label := {proc_lib, crash}}}} = Event, []) ->
    #{level := Level} = logger:get_primary_config(),
    case lists:member(Level, [critical, alert, emergency, none]) of
        true ->
            ok = log(Event, #{}),
            stop;
        false ->
            ignore
    end;
filter_silenced(_Event, []) ->
    ignore.

-spec handle_event(holt_telemetry:event(), map(), map()) -> ok.
handle_event(Event, Measurements, Metadata) ->
    IsValid =
        lists:member(Event, holt_telemetry:events()) andalso is_map_key(name, Metadata) andalso
            lists:all(fun is_number/1, maps:values(Measurements)),
    _ = IsValid orelse record("invalid telemetry event", {Event, Measurements, Metadata}),
    ok.

%% Behaviours and proc_lib log a crash from the process itself; the emulator does it for the rest.
-spec log(logger:log_event(), logger:handler_config()) -> ok.
log(#{meta := #{error_logger := #{emulator := true}}, msg := {_, [_ | _] = Arguments}}, _) ->
    case lists:last(Arguments) of
        {_, [_ | _] = Stack} = Reason -> crashed(lists:last(Stack), Reason);
        _ -> ok
    end;
log(#{msg := {report, #{label := {proc_lib, crash}, report := [Own | _]}}}, _) ->
    {_Class, Reason, Stack} = proplists:get_value(error_info, Own),
    crashed(get('$initial_call'), {Reason, Stack});
%% Elixir drops proc_lib's reports, and adds this metadata to those of behaviours.
log(#{meta := #{crash_reason := {Reason, Stack}}}, _) ->
    crashed(get('$initial_call'), {Reason, Stack});
log(_Event, _Config) ->
    ok.

-spec crashed(tuple() | undefined, {Reason :: term(), Stack :: term()}) -> ok.
crashed(undefined, _) ->
    ok;
crashed({supervisor, Module, Arity}, Crash) ->
    crashed({Module, init, Arity}, Crash);
crashed(Start, Crash) ->
    Module = element(1, Start),
    _ =
        is_own_fault(Crash) andalso is_holt(Module) andalso
            record(["crash of ", atom_to_list(Module)], Crash),
    ok.

%% Tests kill and stop holt's processes and their parents on purpose, and pass invalid options.
%% A process that exits for those reasons has not crashed itself.
-spec is_own_fault({Reason :: term(), Stack :: term()}) -> boolean().
is_own_fault({Reason, _}) when Reason =:= killed; Reason =:= {replica_crashed, killed} ->
    false;
is_own_fault({_, [{gen_server, Function, _, _} | _]}) ->
    not lists:member(Function, [decode_msg, system_terminate, init_it]);
is_own_fault({_, Stack}) ->
    Stack =/= [].

-spec is_holt(module()) -> boolean().
is_holt(Module) ->
    is_list(code:which(Module)) andalso ebin(Module) =:= ebin(holt_nif).

-spec has_holt() -> boolean().
has_holt() ->
    is_list(code:which(holt_nif)).

-spec ebin(module()) -> file:filename_all().
ebin(Module) ->
    filename:dirname(code:which(Module)).

-spec record(iodata(), term()) -> ok.
record(What, Details) ->
    Text = io_lib:format("FAIL  ~ts on ~ts, ~w~n      ~0tP~n", [
        What, node(), process_info(self(), registered_name), Details, 40
    ]),
    File = os:getenv("HOLT_CRASH_FILE"),
    ok = file:write_file(File, unicode:characters_to_binary(Text), [append, raw]).
