%% SPDX-License-Identifier: Apache-2.0
%% @doc Helpers for the suites that replicate unusual terms.
-module(holt_ct_terms).

-export([values/0, records/0, closures/1, start/3, await/2, undecodable_reads/1]).

-if(?OTP_RELEASE >= 29).
-record #user{id = 1}.

records() ->
    Record = #user{id = 7},
    [Record, {user, Record}, [1 | Record], #{Record => a}, #{a => [Record]}].
-else.
records() ->
    [].
-endif.

%% @doc Return values of every type that this VM has, and some that resemble holt's wrapper.
values() ->
    Zero = binary_to_term(<<131, 70, 128, 0:56>>),
    records() ++
        [closures(Depth) || Depth <- [1, 32, 33, 2000]] ++
        [
            undefined,
            '\x{3bb}',
            <<5:3>>,
            1 bsl 4000,
            #{zero => Zero},
            maps:from_list([{0.0, a}, {Zero, b}]),
            lists:foldl(fun(_, Inner) -> {Inner} end, x, lists:seq(1, 10000)),
            [self(), make_ref(), alias(), hd(erlang:ports()), fun lists:sort/1],
            {holt_encoded, term_to_binary(1)},
            holt_value:encode(closures(33))
        ].

closures(Depth) ->
    lists:foldl(fun(_, Inner) -> fun() -> Inner end end, x, lists:seq(1, Depth)).

%% @doc Start an instance on each node and wait until they have met.
start(Nodes, Module, #{name := Name} = Options) ->
    holt_ct_cluster:everywhere(Nodes, fun() ->
        {ok, Root} = Module:start_link(Options),
        unlink(Root)
    end),
    holt_ct_cluster:await_agreement(Nodes, Name).

%% @doc Wait until the fun returns exactly this.
await(Expected, Fun) ->
    holt_ct:wait_until(fun() ->
        Found = Fun(),
        Found =:= Expected orelse {found, Found}
    end).

undecodable_reads(Name) ->
    [Count] = [
        Value
     || #{name := undecodable_reads, labels := #{name := Of}, value := Value} <-
            holt_metrics:collect(),
        Of =:= Name
    ],
    Count.
