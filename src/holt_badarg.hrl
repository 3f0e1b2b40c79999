%% SPDX-License-Identifier: Apache-2.0
%% How functions of the API say that an argument is wrong: `badarg', and in the shell what is wrong
%% about which one ({@link holt_error}).
-ifndef(HOLT_BADARG_HRL).
-define(HOLT_BADARG_HRL, true).

%% The arguments are those of the function it stands in.
-define(BADARG(Cause, Arguments),
    erlang:error(badarg, holt_size:abridge(Arguments), holt_error:info(Cause))
).

%% What is no answer is a wrong argument.  Once in a function.
-define(ANSWER(Result, Arguments),
    case Result of
        {invalid, Cause} -> ?BADARG(Cause, Arguments);
        Answer -> Answer
    end
).

%% These also name the child to add, if the registry does not run.
-define(NO_REGISTRY(Registry, Arguments),
    erlang:error(badarg, holt_size:abridge(Arguments), holt_error:no_registry(Registry))
).
-define(IN_REGISTRY(Result, Registry, Arguments),
    case Result of
        {invalid, no_instance} -> ?NO_REGISTRY(Registry, Arguments);
        {invalid, Cause} -> ?BADARG(Cause, Arguments);
        Answer -> Answer
    end
).

%% Returns the reply to a request, or fails as gen_server:call/3 does.
-define(RESULT(Expression, Arguments),
    case Expression of
        {ok, Reply} -> Reply;
        {exit, Why} -> exit({Why, {?MODULE, ?FUNCTION_NAME, Arguments}});
        {invalid, Cause} -> ?BADARG(Cause, Arguments)
    end
).

-endif.
