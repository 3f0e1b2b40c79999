%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs Common Test suites for tools/run-suite. As a Common Test hook it seeds `rand'
%% from SEED in every case and prints each case's result and duration. It also appends the
%% results to HOLT_CASES_FILE, in the format that tools/stages describes. A case fails unless
%% it leaves its nodes at rest; see {@link holt_ct_rest}.
-module(holt_ct_runner).

-export([main/1]).
-export([init/2, pre_init_per_testcase/4, pre_end_per_testcase/4, post_end_per_testcase/5]).
-export([on_tc_fail/4, on_tc_skip/4, terminate/1]).

main([LogDir | Selections]) ->
    ok = io:setopts([{encoding, unicode}]),
    _ = application:load(holt),
    ok = holt_ct_sqlite:add_driver(),
    ok = holt_ct_rest:install(fun(_Cluster) -> ok end),
    Common = [
        {dir, filename:dirname(code:which(?MODULE))},
        {logdir, filename:absname(LogDir)},
        {auto_compile, false},
        {logopts, [no_src]},
        {ct_hooks, [?MODULE]}
    ],
    Runs = lists:append([runs(string:lexemes(Selection, ":,")) || Selection <- Selections]),
    Results = [counts(ct:run_test(Run ++ Common)) || Run <- Runs],
    [Passed, Failed, Skipped] = [lists:sum(L) || L <- tuple_to_list(lists:unzip3(Results))],
    Suffix = [io_lib:format(", ~b skipped", [Skipped]) || Skipped > 0],
    io:format("~b passed, ~b failed~s~n", [Passed, Failed, Suffix]),
    halt(min(Failed, 1)).

%% A case that belongs to a group must run inside it, to get the group's set-up.
runs([Suite]) ->
    [[{suite, Suite}]];
runs([Suite | Strings]) ->
    Module = list_to_atom(Suite),
    Names = [list_to_atom(String) || String <- Strings],
    All = Module:all(),
    {Cases, Groups} = lists:partition(fun(N) -> erlang:function_exported(Module, N, 1) end, Names),
    {Plain, Grouped} = lists:partition(fun(Case) -> lists:member(Case, All) end, Cases),
    [[{suite, Suite}, {testcase, Plain}] || Plain =/= []] ++
        [[{suite, Suite}, {group, all}, {testcase, Grouped}] || Grouped =/= []] ++
        [[{suite, Suite}, {group, Group}] || Group <- Groups].

%% Common Test skips a case automatically when its set-up fails.
counts({Passed, Failed, {Skipped, AutoSkipped}} = Result) when Result =/= {0, 0, {0, 0}} ->
    {Passed, Failed + AutoSkipped, Skipped};
counts(Result) ->
    io:format("no case ran, check the name: ~tp~n", [Result]),
    {0, 1, 0}.

init(_Id, _Options) ->
    {ok, #{started => #{}, failures => [], results => []}}.

pre_init_per_testcase(_Suite, Case, Config, #{started := Started} = State) ->
    _ = rand:seed(default, list_to_integer(os:getenv("SEED", "1"))),
    {Config, State#{started := Started#{Case => erlang:monotonic_time(millisecond)}}}.

%% The nodes are checked before the suite's own clean-up, which would hide what the case has left.
pre_end_per_testcase(_Suite, _Case, Config, State) ->
    ok = holt_ct_rest:check_clusters(),
    {Config, State}.

post_end_per_testcase(Suite, Case, Config, Result, #{started := Started} = State) ->
    Findings = holt_ct_rest:take_findings(),
    Now = erlang:monotonic_time(millisecond),
    io:format(user, "ran   ~s:~s (~b ms)~n", [Suite, Case, Now - maps:get(Case, Started, Now)]),
    #{results := Results} = State,
    Next = State#{results := [{Suite, Case, passed} | Results]},
    case proplists:get_value(tc_status, Config) of
        ok when Findings =/= [] -> {{fail, {not_at_rest, Findings}}, Next};
        _ -> {Result, Next}
    end.

on_tc_fail(Suite, Case, Reason, #{failures := Failures} = State) ->
    Text = io_lib:format("FAIL  ~s:~s~n      ~tP~n", [Suite, name(Case), Reason, 60]),
    correct(Suite, name(Case), {failed, Reason}, State#{failures := [Failures, Text]}).

on_tc_skip(Suite, Case, Reason, State) ->
    io:format(user, "skip  ~s:~s ~0tP~n", [Suite, name(Case), Reason, 20]),
    case Reason of
        {tc_auto_skip, SetUpFailure} -> correct(Suite, name(Case), {failed, SetUpFailure}, State);
        _ -> correct(Suite, name(Case), skipped, State)
    end.

%% Common Test reports a failure or a skip after the end of the case, and for set-up functions too.
correct(Suite, Case, Result, #{results := Results} = State) ->
    case lists:member(Case, [init_per_suite, end_per_suite, init_per_group, end_per_group]) of
        true ->
            State;
        false ->
            Others = lists:delete({Suite, Case, passed}, Results),
            State#{results := [{Suite, Case, Result} | Others]}
    end.

%% Failures are printed last, because a failed stage shows only the end of its log.
terminate(#{failures := Failures, results := Results}) ->
    io:put_chars(user, Failures),
    Lines = unicode:characters_to_binary(lists:map(fun line/1, lists:reverse(Results))),
    ok = file:write_file(os:getenv("HOLT_CASES_FILE", "/dev/null"), Lines, [append]).

line({Suite, Case, passed}) ->
    io_lib:format("passed ~s:~s~n", [Suite, Case]);
line({Suite, Case, {failed, Reason}}) ->
    io_lib:format("failed ~s:~s ~0tP~n", [Suite, Case, Reason, 30]);
line({_Suite, _Case, skipped}) ->
    [].

name({Case, _Group}) -> Case;
name(Case) -> Case.
