%% SPDX-License-Identifier: Apache-2.0
%% @doc Further entity types that take the calls of holt_ct_entity, and counts of function calls.
-module(holt_ct_types).

-export([names/1, names/2, define/1, define/2, child_specs/2, are_able/2, count_calls/2]).

names(Count) ->
    names(ct_type, Count).

names(Prefix, Count) ->
    [list_to_atom(lists:concat([Prefix, "_", N])) || N <- lists:seq(1, Count)].

define(Types) ->
    define(Types, holt_ct_entity).

%% Loads types that take the calls of another module.  The benchmarks use this too.
define(Types, Module) ->
    Source =
        "-module('@Type'). -export([init/1, handle_call/3]). "
        "init(Id) -> '@Module':init(Id). "
        "handle_call(Request, From, State) -> '@Module':handle_call(Request, From, State).",
    Load = fun(Type) ->
        Variables = [{'Type', merl:term(Type)}, {'Module', merl:term(Module)}],
        merl:compile_and_load(merl:qquote(Source, Variables))
    end,
    [{ok, _} = Load(Type) || Type <- Types, not erlang:module_loaded(Type)],
    ignore.

child_specs(Types, Options) ->
    Define = #{id => ?MODULE, start => {?MODULE, define, [Types]}},
    [Define | [holt_entity:child_spec(Type, Options) || Type <- Types]].

%% Returns whether this node sees exactly these members of a type, and all as able.  A node that has
%% yet to check its database would get none of the entities.
are_able(Type, Nodes) ->
    #{supervisor := Sup} = holt_entity_config:find(Type),
    holt_attributes:statuses(Sup) =:= maps:from_keys(Nodes, able).

%% Returns how often this node calls a function, or with `_' all of a module, while `Fun' runs.
count_calls({Module, Function, Arity} = Pattern, Fun) ->
    {module, Module} = code:ensure_loaded(Module),
    Functions = [
        {Module, F, A}
     || {F, A} <- Module:module_info(exports), Function =:= '_' orelse {F, A} =:= {Function, Arity}
    ],
    true = erlang:trace_pattern(Pattern, true, [call_count]) > 0,
    try
        _ = Fun(),
        Counts = [erlang:trace_info(MFA, call_count) || MFA <- Functions],
        lists:sum([N || {_, N} <- Counts, N =/= false])
    after
        erlang:trace_pattern(Pattern, false, [call_count])
    end.
