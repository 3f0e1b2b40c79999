%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The UDP sockets of gossip.
%%
%% Each announcement looks up the interface, joins the group and opens a sending socket anew, so
%% gossip follows interfaces that appear or change their address.
-module(holt_gossip_socket).

-export([family/1, listen/2, send/4]).

%% IPPROTO_IPV6 and IPV6_MULTICAST_ALL of Linux, for which OTP has no name.
-define(IPV6_MULTICAST_ALL, {41, 29}).

%% IPv4 selects an interface by its address, IPv6 by its index.
-type interface() :: inet:ip4_address() | non_neg_integer().

-spec family(inet:ip_address()) -> inet | inet6.
family({_, _, _, _}) -> inet;
family(_) -> inet6.

%% @doc Opens a receiving socket on a port that other nodes on this host may share.
-spec listen(inet | inet6, inet:port_number()) -> {ok, socket:socket()} | {error, term()}.
listen(Family, Port) ->
    case socket:open(Family, dgram, udp) of
        {ok, Socket} ->
            _ = socket:setopt(Socket, {socket, reuseaddr}, true),
            _ = Family =:= inet6 andalso socket:setopt(Socket, {ipv6, v6only}, true),
            _ = share_port(os:type(), Family, Socket),
            case socket:bind(Socket, #{family => Family, addr => any, port => Port}) of
                ok ->
                    {ok, Socket};
                {error, Reason} ->
                    _ = socket:close(Socket),
                    {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% By default Linux also delivers the groups that other sockets have joined.
-spec share_port({atom(), atom()}, inet | inet6, socket:socket()) -> ok | {error, term()}.
share_port({unix, linux}, inet, Socket) -> socket:setopt(Socket, {ip, multicast_all}, false);
share_port({unix, linux}, inet6, Socket) -> socket:setopt_native(Socket, ?IPV6_MULTICAST_ALL, 0);
share_port(_Bsd, _Family, Socket) -> socket:setopt(Socket, {socket, reuseport}, true).

%% @doc Sends a packet without blocking. If the address is a group, `Listener' joins it.
-spec send(binary(), inet:ip_address(), Listener :: socket:socket(), Options :: map()) ->
    ok | {error, term()}.
send(Packet, Address, Listener, #{interface := Wanted} = Options) ->
    lists:foldl(
        fun
            (_Interface, ok) ->
                ok;
            (Interface, {error, _}) ->
                %% This fails if the group is already joined.
                _ = is_group(Address) andalso join(Listener, Address, Interface),
                send_from(Interface, Packet, Address, Options)
        end,
        {error, {no_interface, Wanted}},
        interfaces(Wanted, Address)
    ).

%% The interfaces to try in turn. Without a network, IPv4 multicast still works on the loopback.
-spec interfaces(default | string() | inet:ip_address(), inet:ip_address()) -> [interface()].
interfaces(default, {_, _, _, _} = To) ->
    [{0, 0, 0, 0} | [{127, 0, 0, 1} || is_group(To)]];
interfaces(default, _To) ->
    [0];
interfaces(Wanted, To) ->
    Matching = [
        {Name, Address}
     || {ok, All} <- [inet:getifaddrs()],
        {Name, Properties} <- All,
        {addr, Address} <- Properties,
        Wanted =:= Name orelse Wanted =:= Address
    ],
    case family(To) of
        inet -> [Address || {_, {_, _, _, _} = Address} <- Matching];
        inet6 -> [Index || {Name, _} <- Matching, {ok, Index} <- [net:if_name2index(Name)]]
    end.

-spec is_group(inet:ip_address()) -> boolean().
is_group({First, _, _, _}) -> First bsr 4 =:= 16#e;
is_group(Address) -> element(1, Address) bsr 8 =:= 16#ff.

-spec join(socket:socket(), inet:ip_address(), interface()) -> ok | {error, term()}.
join(Socket, Group, Interface) ->
    Level = maps:get(family(Group), #{inet => ip, inet6 => ipv6}),
    socket:setopt(Socket, {Level, add_membership}, #{multiaddr => Group, interface => Interface}).

-spec send_from(interface(), binary(), inet:ip_address(), map()) -> ok | {error, term()}.
send_from(Interface, Packet, Address, #{port := Port, ttl := Ttl}) ->
    try
        {ok, Socket} = socket:open(family(Address), dgram, udp),
        try
            To = configure(Socket, Interface, Ttl),
            ok = socket:sendto(Socket, Packet, To#{addr => Address, port => Port}, 0)
        after
            _ = socket:close(Socket)
        end
    catch
        error:{badmatch, {error, Reason}} -> {error, Reason}
    end.

%% Returns the part of the destination that depends on the family.
-spec configure(socket:socket(), interface(), 0..255) -> map().
configure(Socket, {_, _, _, _} = Interface, Ttl) ->
    ok = socket:bind(Socket, #{family => inet, addr => Interface, port => 0}),
    ok = socket:setopt(Socket, {socket, broadcast}, true),
    ok = socket:setopt(Socket, {ip, multicast_if}, Interface),
    ok = socket:setopt(Socket, {ip, multicast_ttl}, Ttl),
    #{family => inet};
configure(Socket, Index, Ttl) ->
    _ = [ok = socket:setopt(Socket, {ipv6, multicast_if}, Index) || Index > 0],
    ok = socket:setopt(Socket, {ipv6, multicast_hops}, Ttl),
    #{family => inet6, scope_id => Index}.
