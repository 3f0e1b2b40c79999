%% SPDX-License-Identifier: Apache-2.0
%% @doc The entity of bench_queries, with five fields.
-module(bench_lot).

-export([init/1, handle_call/3, handle_alarm/2, index/1, index_option/0]).

-type lot() :: #{atom() => term()}.

-define(HOUR_MS, 3600000).

-spec init(Id :: term()) -> {ok, lot()}.
init(_Id) ->
    Ends = {{2030, 1, 1}, {12, 0, 0}},
    {ok, #{status => open, price => 0, tenant => <<"acme">>, seller => 7, ends => Ends}}.

-spec handle_call(term(), gen_server:from(), lot()) -> tuple().
handle_call(bid, _From, #{price := Price} = Lot) ->
    {reply, ok, Lot#{price := Price + 1}};
handle_call(read, _From, #{price := Price} = Lot) ->
    {reply, Price, Lot};
handle_call({alarms, Count}, _From, Lot) ->
    {reply, ok, Lot, [{alarm, {reminder, N}, ?HOUR_MS + N} || N <- lists:seq(1, Count)]}.

-spec handle_alarm(Name :: term(), lot()) -> {noreply, lot()}.
handle_alarm(_Name, Lot) ->
    {noreply, Lot}.

-spec index(lot()) -> lot().
index(Lot) ->
    Lot.

%% @doc Release 0.11.0, which the benchmarks compare with, takes no list.
-spec index_option() -> [atom()] | true.
index_option() ->
    case application:get_key(holt, vsn) of
        {ok, "0.11.0"} -> true;
        _Later -> [status, price, tenant, seller, ends]
    end.
