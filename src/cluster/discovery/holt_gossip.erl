%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_discovery} source in which nodes announce their names over UDP.
%%
%% Enable it with the application setting `{gossip, Options}':
%%
%% <ul>
%% <li>`secret' (required): the string that authenticates packets. Give each project its own. Any
%%     host that receives a packet can test guesses offline, so it must be long and random.</li>
%% <li>`addresses' (`["239.255.72.76"]'): the multicast, broadcast or unicast addresses to send
%%     to, IPv4 or IPv6, as strings or tuples.</li>
%% <li>`port' (24369): the UDP port. Nodes on one host can share it.</li>
%% <li>`interface': the name or address of the interface to use. By default the routing table
%%     decides, and IPv4 multicast falls back to the loopback if there is no route.</li>
%% <li>`ttl' (1): the hop limit of multicast packets.</li>
%% <li>`interval_ms' (1,000): the time between announcements.</li>
%% </ul>
%%
%% Gossip needs the application `crypto', and clocks that differ by less than a minute.
-module(holt_gossip).

-compile({parse_transform, holt_doc}).

-behaviour(holt_discovery).

-include_lib("kernel/include/logger.hrl").

-export([validate/1, init/1, poll/1, handle_info/2, packets/1]).

%% A starting node asks the others to announce themselves, and repeats that in case of loss.
-define(QUERIES, 3).
-define(QUERY_MS, 100).

%% A query is not answered within this time after an announcement.
-define(ANSWER_US, 50000).

-define(SECRET_EXPECTED,
    "a long random string that only this project's nodes have, as in gossip: [secret: \"...\"]. "
    "In a rolling deploy from nodes without a secret, set it to the cookie's value, or old and new "
    "nodes do not meet. To change it later, list holt_gossip under discovery once with each secret "
    "for one deploy, and remove the old one in the next"
).

-type drop() :: holt_gossip_packet:error() | holt_gossip_senders:error().

-record(state, {
    options :: map(),
    %% A fun, like the secret, so that reports and sys:get_state/1 do not show it.
    key :: fun(() -> binary()),
    sockets = #{} :: #{inet | inet6 => socket:socket()},
    senders = holt_gossip_senders:new() :: holt_gossip_senders:senders(),
    polls = 0 :: non_neg_integer(),
    sent_us = 0 :: integer(),
    packets = #{} :: #{sent | send_failed | accepted | drop() => pos_integer()}
}).

-type state() :: #state{}.

%%--------------------------------------------------------------------
%% Options

%% @private
-spec validate(map()) -> {ok, map()} | {error, holt_discovery:invalid()}.
validate(Options) ->
    case code:ensure_loaded(crypto) of
        {module, crypto} ->
            holt_discovery_options:validate(Options, schema());
        {error, _} ->
            {error, {crypto, missing, "OTP's crypto in applications (Mix: extra_applications)"}}
    end.

-spec schema() -> holt_validator:table().
schema() ->
    Addresses = fun([_ | _] = List) -> lists:usort(lists:map(fun address/1, List)) end,
    [
        {addresses, [{239, 255, 72, 76}], {parse, Addresses},
            "a non-empty list of IP addresses, as strings or tuples"},
        {port, 24369, {integer, 1, 65535}},
        {interface, default, {parse, fun interface/1}, "an interface's name or IP address"},
        {ttl, 1, {integer, 0, 255}},
        {interval_ms, 1000, {integer, 100, 60000}},
        {secret, required, {parse, fun secret/1}, ?SECRET_EXPECTED}
    ].

-spec address(term()) -> inet:ip_address().
address(Address) when is_tuple(Address) ->
    true = inet:is_ip_address(Address),
    Address;
address(Text) ->
    {ok, Address} = inet:parse_strict_address(holt_discovery_options:text(Text)),
    Address.

-spec interface(term()) -> default | inet:ip_address() | string().
interface(Value) ->
    try address(Value) of
        {0, 0, 0, 0} -> default;
        {0, 0, 0, 0, 0, 0, 0, 0} -> default;
        Address -> Address
    catch
        error:_ -> holt_discovery_options:text(Value)
    end.

-spec secret(term()) -> fun(() -> binary()).
secret(<<_, _/binary>> = Secret) -> fun() -> Secret end;
secret(Text) when is_list(Text) -> secret(unicode:characters_to_binary(Text)).

%%--------------------------------------------------------------------
%% Announcing

%% @private
-spec init(map()) -> {ok, state()}.
init(#{secret := Secret} = Options) ->
    Key = holt_gossip_packet:key(Secret()),
    {ok, #state{options = Options, key = fun() -> Key end}}.

%% @private
-spec poll(state()) -> {holt_discovery:result(), pos_integer(), state()}.
poll(#state{options = #{interval_ms := IntervalMs}} = State) when node() =:= nonode@nohost ->
    {{error, not_distributed}, min(IntervalMs, 1000), State#state{polls = 0}};
poll(#state{options = #{interval_ms := IntervalMs}, polls = Polls} = State) ->
    Senders = holt_gossip_senders:expire(now_us(), State#state.senders),
    Current = State#state{senders = Senders, polls = Polls + 1},
    IsQuery = Polls < ?QUERIES,
    {Results, Next} = announce(IsQuery, Current),
    case {IsQuery, lists:member(ok, Results)} of
        {true, _} -> {unchanged, ?QUERY_MS, Next};
        {false, true} -> {active(Next), IntervalMs, Next};
        {false, false} -> {hd(Results), IntervalMs, Next}
    end.

%% The first result ends the boot wait, so there is none until the queries have been answered.
-spec active(state()) -> holt_discovery:result().
active(#state{polls = Polls}) when Polls =< ?QUERIES -> unchanged;
active(#state{senders = Senders}) -> {ok, holt_gossip_senders:active(now_us(), Senders)}.

-spec announce(IsQuery :: boolean(), state()) -> {[ok | {error, term()}], state()}.
announce(IsQuery, #state{options = #{addresses := Addresses, port := Port}} = State) ->
    Send = fun(Address, Before) ->
        case send(IsQuery, Address, Before) of
            {ok, After} ->
                {ok, count(sent, After)};
            {{error, Reason}, After} ->
                To = inet:ntoa(Address),
                Format = "cannot use ~s port ~b: ~ts",
                Arguments = [To, Port, holt_error:show(Reason, 20)],
                {{error, {Reason, To, Port}}, warn(send_failed, Format, Arguments, After)}
        end
    end,
    lists:mapfoldl(Send, State, Addresses).

%% Each address gets its own timestamp, so that a node reached twice sees no replay.
-spec send(boolean(), inet:ip_address(), state()) -> {ok | {error, term()}, state()}.
send(IsQuery, Address, #state{options = Options, key = Key, sent_us = Last} = State) ->
    Time = holt_gossip_senders:next_time(Last, now_us()),
    Packet = #{
        name => atom_to_binary(node()),
        time_us => Time,
        interval_ms => maps:get(interval_ms, Options),
        query => IsQuery
    },
    case listener(holt_gossip_socket:family(Address), State#state{sent_us = Time}) of
        {{ok, Socket}, Next} ->
            Bytes = holt_gossip_packet:encode(Packet, Key()),
            {holt_gossip_socket:send(Bytes, Address, Socket, Options), Next};
        Failed ->
            Failed
    end.

-spec listener(inet | inet6, state()) -> {{ok, socket:socket()} | {error, term()}, state()}.
listener(Family, #state{sockets = Sockets} = State) when is_map_key(Family, Sockets) ->
    {{ok, map_get(Family, Sockets)}, State};
listener(Family, #state{sockets = Sockets, options = #{port := Port}} = State) ->
    case holt_gossip_socket:listen(Family, Port) of
        {ok, Socket} ->
            self() ! {read, Socket},
            {{ok, Socket}, State#state{sockets = Sockets#{Family => Socket}}};
        Error ->
            {Error, State}
    end.

%%--------------------------------------------------------------------
%% Receiving

%% @private
%% Packets are read one at a time: a flood overflows the kernel's buffer, not the mailbox.
-spec handle_info(term(), state()) -> {holt_discovery:result(), state()}.
handle_info({'$socket', Socket, _SelectOrAbort, _Info}, State) ->
    handle_info({read, Socket}, State);
handle_info({read, Socket}, #state{sockets = Sockets} = State) ->
    case socket:recvfrom(Socket, holt_gossip_packet:bytes_max() + 1, [], nowait) of
        {ok, {#{addr := From}, Bytes}} ->
            self() ! {read, Socket},
            received(Bytes, From, State);
        {select, _} ->
            {unchanged, State};
        {error, Reason} ->
            %% The next announcement opens a new one.
            _ = socket:close(Socket),
            Open = maps:filter(fun(_, Other) -> Other =/= Socket end, Sockets),
            {{error, Reason}, State#state{sockets = Open}}
    end;
handle_info(_Other, State) ->
    {unchanged, State}.

-spec received(binary(), inet:ip_address(), state()) -> {holt_discovery:result(), state()}.
received(Bytes, From, #state{key = Key} = State) ->
    Own = atom_to_binary(node()),
    %% A node without a name can neither answer nor connect.
    case is_alive() andalso State#state.polls > 0 andalso holt_gossip_packet:decode(Bytes, Key()) of
        false -> {unchanged, State};
        {ok, #{name := Own}} -> {unchanged, State};
        {ok, Packet} -> accept(Packet, From, State);
        {error, Reason} -> {unchanged, drop(Reason, From, State)}
    end.

-spec accept(holt_gossip_packet:packet(), inet:ip_address(), state()) ->
    {holt_discovery:result(), state()}.
accept(Packet, From, #state{senders = Senders} = State) ->
    case holt_gossip_senders:accept(Packet, now_us(), Senders) of
        {error, Reason} ->
            {unchanged, drop(Reason, From, State)};
        {Sender, Updated} ->
            Next = answer(Packet, count(accepted, State#state{senders = Updated})),
            case Sender of
                new -> {active(Next), Next};
                known -> {unchanged, Next}
            end
    end.

%% The answer goes to the configured addresses: a packet's source address is not authenticated.
-spec answer(holt_gossip_packet:packet(), state()) -> state().
answer(#{query := IsQuery}, #state{sent_us = Sent} = State) ->
    case IsQuery andalso now_us() - Sent > ?ANSWER_US of
        true -> element(2, announce(false, State));
        false -> State
    end.

%%--------------------------------------------------------------------
%% Counting

%% @private
-spec packets(state()) -> holt_discovery:packets().
packets(#state{packets = Packets}) ->
    Packets.

-spec count(atom(), state()) -> state().
count(Result, #state{packets = Packets} = State) ->
    State#state{packets = Packets#{Result => maps:get(Result, Packets, 0) + 1}}.

-spec drop(drop(), inet:ip_address(), state()) -> state().
drop(Reason, From, State) ->
    warn(Reason, "dropped a packet from ~s: ~s", [inet:ntoa(From), explain(Reason)], State).

%% Counts a failure, and logs the 1st, 10th, 100th and so on of its kind.
-spec warn(atom(), string(), [term()], state()) -> state().
warn(Result, Format, Arguments, State) ->
    #state{packets = #{Result := Count}} = Next = count(Result, State),
    _ =
        is_power_of_ten(Count) andalso
            ?LOG_WARNING(
                "holt: gossip " ++ Format ++ " (~s, ~b so far)",
                Arguments ++ [Result, Count],
                holt_log:meta()
            ),
    Next.

-spec is_power_of_ten(pos_integer()) -> boolean().
is_power_of_ten(Count) ->
    Count =:= 1 orelse (Count rem 10 =:= 0 andalso is_power_of_ten(Count div 10)).

-spec explain(drop()) -> string().
explain(oversized) -> "it is larger than 512 bytes";
explain(malformed) -> "it is truncated or not a holt packet";
explain(bad_version) -> "its format version is not 1";
explain(bad_hmac) -> "the sender has a different secret";
explain(stale) -> "it is a replay, or the clocks differ by more than 60 s";
explain(replayed) -> "it is not newer than the sender's last packet";
explain(too_many_nodes) -> "1024 nodes are known already, or the atom table is nearly full".

-spec now_us() -> integer().
now_us() ->
    os:system_time(microsecond).
