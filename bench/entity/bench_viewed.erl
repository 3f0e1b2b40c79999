%% SPDX-License-Identifier: Apache-2.0
%% @doc The entity of bench_entities, which also sends each stored state to a viewer.
-module(bench_viewed).

-export([start/1, init/1, handle_call/3, after_save/1]).

-spec start(Store :: term()) -> ok.
start(Store) ->
    true = register(bench_viewer, spawn(fun view/0)),
    {ok, Type} = holt_entity:start_link(?MODULE, #{store => Store}),
    true = unlink(Type),
    ok.

-spec view() -> no_return().
view() ->
    receive
        {shown, _Count} -> view()
    end.

-spec init(Id :: term()) -> {ok, 0}.
init(Id) ->
    bench_entities:init(Id).

-spec handle_call(term(), gen_server:from(), Count :: integer()) -> {reply, term(), integer()}.
handle_call(Request, From, Count) ->
    bench_entities:handle_call(Request, From, Count).

-spec after_save(Count :: integer()) -> {shown, integer()}.
after_save(Count) ->
    bench_viewer ! {shown, Count}.
