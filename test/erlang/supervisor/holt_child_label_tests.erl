%% SPDX-License-Identifier: Apache-2.0
%% @doc Hiding the start arguments in a reason, and what that costs.
-module(holt_child_label_tests).

-include_lib("eunit/include/eunit.hrl").

strings_are_hidden_inside_others_test() ->
    Arguments = [<<"password">>, #{key => <<"password-of-ann">>}, "0123456789"],
    Texts = [<<"a password-of-ann, a password">>, <<"(0123456789)">>, <<"01234567 stays">>],
    ?assertEqual(
        {bad, [<<"a (hidden), a (hidden)">>, <<"((hidden))">>, <<"01234567 stays">>]},
        redact({bad, Texts}, Arguments)
    ).

%% The VM takes 2 kB for each byte of a pattern that has several strings.
patterns_do_not_grow_with_the_arguments_or_the_state_test() ->
    Document = <<<<N:32>> || N <- lists:seq(1, 1000)>>,
    State = [<<"saved ", Document/binary>> | [integer_to_binary(N) || N <- lists:seq(1, 10)]],
    {Shown, Calls} = calls_of_binary(fun() -> redact(State, [<<"document-1">>, Document]) end),
    ?assertEqual([<<"saved (hidden)">> | tl(State)], Shown),
    Patterns = [Strings || Arguments <- Calls, [_, _ | _] = Strings <- Arguments],
    ?assertMatch([Bytes] when Bytes < 100, [iolist_size(Strings) || Strings <- Patterns]).

redact(Reason, Arguments) ->
    holt_child_label:redact_for(Reason, #{start => {room, start_link, Arguments}}, #{}).

%% Returns the result, and the arguments of each call that can compile a pattern.
calls_of_binary(Fun) ->
    {module, binary} = code:ensure_loaded(binary),
    Functions = [{binary, Name, '_'} || Name <- [compile_pattern, match, replace]],
    _ = [erlang:trace_pattern(Function, true, [global]) || Function <- Functions],
    Tracer = self(),
    {Pid, Monitor} = spawn_monitor(fun() ->
        1 = erlang:trace(self(), true, [call, {tracer, Tracer}]),
        exit({done, Fun()})
    end),
    {done, Result} =
        receive
            {'DOWN', Monitor, process, Pid, Reason} -> Reason
        end,
    Delivered = erlang:trace_delivered(all),
    receive
        {trace_delivered, all, Delivered} -> ok
    end,
    _ = [erlang:trace_pattern(Function, false, [global]) || Function <- Functions],
    {Result, calls(Pid)}.

calls(Pid) ->
    receive
        {trace, Pid, call, {binary, _, Arguments}} -> [Arguments | calls(Pid)]
    after 0 -> []
    end.
