%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_discovery} source that polls DNS, as for a Kubernetes headless service.
%%
%% <ul>
%% <li>`query' (required): the name to look up. The resolver's search domains apply.</li>
%% <li>`type': `a' and `aaaa' give the nodes `Basename@Address', `srv' gives `Basename@Target'.
%%     The default is `a', or `aaaa' if distribution uses IPv6. The port of an SRV record is not
%%     used, and with short names only the first label of its target is.</li>
%% <li>`basename': the part of the nodes' names before the `@'; by default that of this node.</li>
%% <li>`interval_ms' (2,000): the time between lookups.</li>
%% </ul>
%%
%% Lookups use `inet_res', which caches records for their TTL. After a failed lookup the previous
%% answer stays in use.
-module(holt_discovery_dns).

-compile({parse_transform, holt_doc}).

-behaviour(holt_discovery).

-include_lib("kernel/include/inet.hrl").

-export([validate/1, init/1, poll/1]).

-define(TIMEOUT_MS, 5000).

%% @private
-spec validate(map()) -> {ok, map()} | {error, holt_discovery:invalid()}.
validate(Options) ->
    Default = maps:get(holt_discovery_attempt:family(), #{inet => a, inet6 => aaaa}),
    ParseType = fun(Type) when Type =:= a; Type =:= aaaa; Type =:= srv -> Type end,
    holt_discovery_options:validate(Options, #{
        query => {required, fun holt_discovery_options:text/1, "a DNS name as a string"},
        type => {{default, Default}, ParseType, "a, aaaa or srv"},
        basename => {{default, own}, fun basename/1, "the part of a node name before the @"},
        interval_ms => holt_discovery_options:integer(2000, 100, 3600000)
    }).

-spec basename(term()) -> string().
basename(Atom) when is_atom(Atom), Atom =/= nil, Atom =/= undefined, Atom =/= false ->
    basename(atom_to_list(Atom));
basename(Value) ->
    Text = holt_discovery_options:text(Value),
    false = lists:member($@, Text),
    Text.

%% @private
-spec init(map()) -> {ok, map()}.
init(Options) ->
    {ok, Options}.

%% @private
-spec poll(map()) -> {holt_discovery:result(), pos_integer(), map()}.
poll(#{query := Query, type := Type, basename := Basename, interval_ms := Ms} = Options) ->
    Result =
        case is_alive() andalso inet_res:getbyname(Query, Type, ?TIMEOUT_MS) of
            false -> {error, not_distributed};
            {ok, #hostent{h_addr_list = Records}} -> {ok, to_nodes(Basename, Type, Records)};
            {error, Reason} -> {error, {Reason, Type, Query}}
        end,
    {Result, Ms, Options}.

-spec to_nodes(own | string(), a | aaaa | srv, list()) -> [node()].
to_nodes(own, Type, Records) ->
    {Basename, _Host} = holt_node_name:split(node()),
    to_nodes(Basename, Type, Records);
to_nodes(Basename, Type, Records) ->
    [
        Node
     || Record <- Records,
        Name <- [list_to_binary([Basename, $@, host(Type, Record)])],
        holt_node_name:is_valid(Name),
        {ok, Node} <- [holt_node_name:to_atom(Name)]
    ].

%% The spec of inet_res:getbyname/3 in OTP 25 omits the SRV records that it returns.
-dialyzer({no_fail_call, host/2}).
-spec host(a | aaaa | srv, tuple()) -> unicode:chardata().
host(srv, {_Priority, _Weight, _Port, Target}) ->
    case net_kernel:longnames() of
        true -> string:trim(Target, trailing, ".");
        _ -> hd(string:split(Target, "."))
    end;
host(_Type, Address) ->
    [_ | _] = inet:ntoa(Address).
