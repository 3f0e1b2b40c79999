%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Describes a wrong via name of a child, or a wrong id of a singleton, as EEP 54 specifies.
-module(holt_explain_error).

-export([info/1, format_error/2]).

-export_type([cause/0]).

-type cause() :: no_singleton | {bad_via, holt_error:cause() | unknown | missing | not_of_holt}.

%% @doc Returns the third argument of `erlang:error/3'.
-spec info(cause()) -> [{error_info, #{module := module(), cause := cause()}}].
info(Cause) ->
    [{error_info, #{module => ?MODULE, cause => Cause}}].

-spec format_error(term(), erlang:stacktrace()) -> #{pos_integer() => unicode:chardata()}.
format_error(_Reason, [{_Module, _Function, Arguments, Info} | _]) ->
    case {proplists:get_value(error_info, Info), Arguments} of
        {#{cause := no_singleton}, [Id]} ->
            #{1 => [
                "no singleton with the id ", show(Id), " is running on this node; pass the id of "
                "its child specification, on a node that has it in its supervision tree"
            ]};
        {#{cause := {bad_via, missing}}, [Sup | _]} ->
            #{1 => [
                show(Sup), " generates the ids of its children; pass the child's via tuple before "
                "its specification"
            ]};
        {#{cause := {bad_via, not_of_holt}}, [_Sup, Name | _]} ->
            #{2 => [
                show(Name), " is no via tuple of a holt registry that runs on the supervisor's "
                "node; pass the tuple that the child registers with, and start that registry first"
            ]};
        {#{cause := {bad_via, Why}}, [_Sup, {via, Module, Name} = Via | _]} ->
            #{2 => ["the name ", show(Via), " cannot be looked up: ", fix(Why, Module, Name)]}
    end.

-spec fix(holt_error:cause() | unknown, module(), Name :: term()) -> unicode:chardata().
fix(not_a_module, Module, _Name) ->
    [show(Module), " does not export whereis_name/1; use the module that registered the process"];
fix(no_instance, _Module, _Name) ->
    "its registry is not running on the supervisor's node; start it, or correct its name";
fix(duplicate_keys, _Module, _Name) ->
    "its registry has duplicate keys; use a name from one with unique keys, or the child's pid";
fix(Why, _Module, Name) when Why =:= not_a_name; Why =:= not_a_via_name ->
    ["it lacks the registry; replace ", show(Name), " with a tuple of the registry and the key"];
fix(_Other, Module, _Name) ->
    [show(Module), " rejects it; pass the name that the process was registered with"].

-spec show(term()) -> unicode:chardata().
show(Term) ->
    holt_error:show(Term, 10).
