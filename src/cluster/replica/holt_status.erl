%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An instance in words, for who looks at its replica process with `sys:get_status/1' or
%% observer.
-module(holt_status).

-export([describe/2, members/1, peers/1, listed/2]).

%% @doc A summary, then what it is made of; Queues: what waits in the process that is looked at.
-spec describe(Name :: atom(), Queues :: #{atom() => non_neg_integer()}) -> map().
describe(Name, Queues) ->
    case holt_nif:samples(Name, 0) of
        {invalid, Reason} ->
            #{name => Name, summary => ["closed: " ++ atom_to_list(Reason)]};
        Samples ->
            Members = members(Name),
            Peers = peers(Name),
            Numbers = maps:from_list([{Metric, N} || {Metric, none, N} <- Samples]),
            Running = [{Role, N} || {repairs_running, {role, Role}, N} <- Samples],
            Gauges = maps:with([conflicts_untold, relayed_bytes], Numbers),
            #{
                name => Name,
                summary => [own(Numbers, Members) | others(Members, Peers)],
                members => Members,
                peers => Peers,
                queues => maps:merge(Queues, Gauges),
                repairs => maps:from_list(Running),
                counters => counters(Numbers)
            }
    end.

%% Those that have counted something.
-spec counters(#{atom() => integer()}) -> #{atom() => pos_integer()}.
counters(Numbers) ->
    Counters = [Metric || {Metric, counter, _, _} <- holt_nif:metrics()],
    maps:filter(fun(_, N) -> N > 0 end, maps:with(Counters, Numbers)).

-spec is_self(holt_cluster:member_info()) -> boolean().
is_self(#{contact := Contact}) ->
    Contact =:= self.

-spec own(#{atom() => integer()}, [holt_cluster:member_info()]) -> string().
own(#{names := Names, in_sync := InSync}, Members) ->
    [Own] = [N || #{names := N} = Member <- Members, is_self(Member)],
    Sync =
        case InSync of
            1 -> "in sync";
            0 -> "not in sync"
        end,
    text("~s; ~b names, ~b local", [Sync, Names, Own]).

-spec others([holt_cluster:member_info()], [holt_cluster:peer_info()]) -> [string()].
others(Members, Peers) ->
    [other(Member, Peers) || Member <- Members, not is_self(Member)].

-spec other(holt_cluster:member_info(), [holt_cluster:peer_info()]) -> string().
other(#{member := {_, Node} = Member, state := State, names := Names} = Info, Peers) ->
    What = text("~s: ~s, ~b names", [Node, state(State, Info), Names]),
    case [Peer || #{member := Other} = Peer <- Peers, Other =:= Member] of
        [#{lag := 0}] ->
            What ++ "; up to date";
        [#{lag := Lag, lag_ms := Ms}] ->
            What ++ text("; ~b changes behind for ~b ms", [Lag, Ms]);
        [] ->
            What
    end.

-spec state(atom(), holt_cluster:member_info()) -> string().
state(present, #{contact := vouched, voucher := {_, Node}}) ->
    text("present, relayed by ~s", [Node]);
state(present, #{contact := vouched}) -> "present, confirmed by other members";
state(absent, #{absent_ms := Ms}) -> text("absent for ~b s", [Ms div 1000]);
state(State, _) -> atom_to_list(State).

-spec text(io:format(), [term()]) -> string().
text(Format, Arguments) ->
    lists:flatten(io_lib:format(Format, Arguments)).

%% @doc Describes all known members.
-spec members(Instance :: atom()) -> [holt_cluster:member_info()] | holt_nif:invalid().
members(Instance) ->
    case holt_nif:info(Instance) of
        {invalid, Cause} ->
            {invalid, Cause};
        #{actors := Actors} ->
            Known = [member_info(Actor) || Actor <- Actors],
            Seen = [Member || #{member := Member} <- Known],
            sort(Known ++ [never_seen(Member) || Member <- listed(Instance, []) -- Seen])
    end.

%% @doc Describes the peers.
-spec peers(Instance :: atom()) -> [holt_cluster:peer_info()] | holt_nif:invalid().
peers(Instance) ->
    case holt_nif:info(Instance) of
        {invalid, Cause} ->
            {invalid, Cause};
        #{peers := Peers} ->
            %% The others are nodes that may run the instance, and have not said so.
            sort([peer_info(Peer) || #{protocol := Protocol} = Peer <- Peers, Protocol > 0])
    end.

%% Who is in the list, or, where there is none, these.
-spec listed(atom(), [holt_nif:member()]) -> [holt_nif:member()].
listed(Instance, Present) ->
    case holt_members:load(Instance) of
        {ok, Members} ->
            case holt_members:list(Members) of
                auto -> Present;
                List -> List -- holt_members:postponed(Members)
            end;
        error ->
            Present
    end.

-spec never_seen(holt_nif:member()) -> holt_cluster:member_info().
never_seen(Member) ->
    #{
        member => Member,
        actor => 0,
        state => absent,
        contact => none,
        voucher => undefined,
        absent_ms => 0,
        shown => false,
        names => 0,
        version => 0
    }.

-spec member_info(map()) -> holt_cluster:member_info().
member_info(#{sight := Sight, paused := Paused, rows := Names} = Actor) ->
    {State, Contact} = presence(Sight, Paused),
    (maps:with([member, actor, voucher, absent_ms, shown, version], Actor))#{
        state => State, contact => Contact, names => Names
    }.

-spec presence(Sight, boolean()) ->
    {present | suspect | absent | paused, self | direct | vouched | none}
when
    Sight :: self | connected | vouched | suspect | absent.
presence(self, _) -> {present, self};
presence(connected, _) -> {present, direct};
presence(vouched, _) -> {present, vouched};
presence(suspect, _) -> {suspect, none};
presence(absent, true) -> {paused, none};
presence(absent, false) -> {absent, none}.

-spec peer_info(map()) -> holt_cluster:peer_info().
peer_info(#{acked := Acked, version := Version} = Peer) ->
    State =
        case Peer of
            #{up := false} -> connecting;
            #{busy := true} -> busy;
            #{} -> up
        end,
    Keys = [
        member,
        acked,
        version,
        lag_ms,
        lag_bytes,
        in_flight_bytes,
        protocol,
        clock_ms,
        in_sync,
        refused
    ],
    (maps:with(Keys, Peer))#{state => State, lag => Version - Acked}.

-spec sort([#{member := holt_nif:member(), _ => _}]) -> [#{member := holt_nif:member(), _ => _}].
sort(Infos) ->
    lists:sort(fun(#{member := Left}, #{member := Right}) -> Left =< Right end, Infos).
