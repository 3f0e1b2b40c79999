%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs an error when replication to or from a connected peer makes no progress.
%%
%% The protocol has no message for a refusal, so each side reports what it can see in consecutive
%% samples of {@link holt_nif:info/1}: the sender that its changes stay unacknowledged, the
%% receiver that it goes on refusing messages.
-module(holt_stalls).

-include_lib("kernel/include/logger.hrl").

-export([check/2, interval_ms/0]).

-export_type([stalls/0]).

%% A stall is logged once it has lasted two intervals, and then once a minute.
-define(INTERVAL_MS, 5000).
-define(FIRST, 2).
-define(REPEAT, 12).

%% Refusals that sending the message again cannot cure.
-define(INVALID, [malformed, too_deep, too_large, unsupported, limit]).

-type direction() :: to | from.
%% The last sample of each peer, and for how many intervals the direction has been stalled.
-type stalls() :: #{{holt_nif:member(), direction()} => {Peer :: map(), non_neg_integer()}}.

%% @doc Return the time between two calls of {@link check/2}.
-spec interval_ms() -> pos_integer().
interval_ms() ->
    ?INTERVAL_MS.

%% @doc Take a sample, log the stalls, and return the argument for the next call.
-spec check(Name :: atom(), stalls()) -> stalls().
check(Name, Stalls) ->
    maps:from_list([
        {{Member, Direction}, {Peer, track(Name, Direction, Peer, Stalls)}}
     || #{peers := Peers} <- [holt_nif:info(Name)],
        #{member := Member, up := true} = Peer <- Peers,
        Direction <- [to, from]
    ]).

-spec track(atom(), direction(), map(), stalls()) -> non_neg_integer().
track(Name, Direction, #{member := Member} = Peer, Stalls) ->
    {Before, Count} = maps:get({Member, Direction}, Stalls, {none, 0}),
    case Before =/= none andalso is_stalled(Direction, Before, Peer) of
        true ->
            _ =
                (Count + 1) rem ?REPEAT =:= ?FIRST andalso holt_log:may_say(Name, stalls) andalso
                    log(Name, Direction, Peer),
            Count + 1;
        false ->
            0
    end.

-spec is_stalled(direction(), Before :: map(), Now :: map()) -> boolean().
is_stalled(to, #{acked := Acked, version := Version}, #{acked := Now, member := {_, Node}}) ->
    %% A transport that the application supplies may take as long as it likes.
    Acked < Version andalso Now =:= Acked andalso holt_remote:is_linked(Node);
is_stalled(from, #{refused := Before}, #{refused := Now}) ->
    maps:with(?INVALID, Before) =/= maps:with(?INVALID, Now).

-spec log(atom(), direction(), map()) -> ok.
log(Name, to, #{member := {_, Node} = Member, version := Version, acked := Acked}) ->
    holt_log_merge:log(
        error,
        Name,
        Node,
        "holt: ~ts: replication to ~ts is stalled with ~b changes unacknowledged; "
        "the peer refuses them or is not responding: check its log",
        [holt_log:member(Name, Member), {sum, Version - Acked}],
        #{member => Member, stalled => to}
    );
log(Name, from, #{member := Member, refused := Refused}) ->
    Counts = holt_error:show(maps:with(?INVALID, Refused), 20),
    ?LOG_ERROR(
        "holt: instance ~ts: replication from ~ts is stalled: its messages keep being refused "
        "(~ts); upgrade holt on that node, or remove the entry that it cannot replicate",
        [holt_log:instance(Name), holt_log:member(Name, Member), Counts],
        holt_log:meta(Name, #{member => Member, stalled => from})
    ).
