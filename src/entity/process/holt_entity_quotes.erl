%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes out of an entity's failure what the runtime or holt has put into it, for a module
%% without `format_status/1'.  {@link holt_quotes} says what that leaves.
-module(holt_entity_quotes).

-export([hide/1]).

-spec hide(holt_entity:failure()) -> holt_entity:failure().
hide({crashed, Reason}) -> {crashed, holt_quotes:in_reason(Reason)};
hide({bad_return, Callback, Value}) -> {bad_return, Callback, holt_quotes:shape(Value)};
hide({bad_task, Name, bad_name}) -> {bad_task, holt_quotes:shape(Name), bad_name};
hide({bad_task, Name, Problem}) -> {bad_task, Name, in_task(Problem)}.

%% These name the mistake, and print nothing of a state.
-spec in_task(Problem :: term()) -> term().
in_task({unstorable_argument, _PidPortReferenceOrFun} = Problem) -> Problem;
in_task({expected_mfa, Fun} = Problem) when is_function(Fun) -> Problem;
in_task({bad_option, {_Key, Number}} = Problem) when is_number(Number) -> Problem;
in_task({bad_option, Number} = Problem) when is_number(Number) -> Problem;
in_task(Problem) -> holt_quotes:shape(Problem).
