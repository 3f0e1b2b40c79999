%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks the epmd of hosts for the base names of their nodes.
-module(holt_discovery_epmd).

-include_lib("kernel/include/logger.hrl").

-export([names/1, warn_of_similar/1]).

-define(TIMEOUT_MS, 2000).

%% @doc Returns the base names on each host.  All hosts are asked at once.
-spec names([Host]) -> [{Host, {ok, [string()]} | {error, term()}}] when Host :: string().
names(Hosts) ->
    holt_parallel:map(fun ask/1, Hosts, ?TIMEOUT_MS).

-spec ask(Host :: string()) -> {ok, [string()]} | {error, term()}.
ask(Host) ->
    case inet:getaddr(Host, holt_discovery_attempt:family()) of
        {ok, Address} ->
            case net_adm:names(Address) of
                {ok, Ports} -> {ok, [Name || {Name, _Port} <- Ports]};
                {error, Reason} -> {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Logs one warning if the host of one of these nodes runs a node with a similar base name
%% instead, and returns whether it did.
-spec warn_of_similar([node()]) -> boolean().
warn_of_similar(Nodes) ->
    Expected = lists:map(fun holt_node_name:split/1, Nodes),
    Answers = names(lists:usort([Host || {_, Host} <- Expected])),
    Similar = [
        [Host, Base, io_lib:write_string(Other), prefix_option(Base)]
     || {Base, Host} <- Expected,
        {Asked, {ok, Names}} <- Answers,
        Asked =:= Host,
        not lists:member(Base, Names),
        Other <- Names,
        lists:prefix(stem(Base), Other)
    ],
    case Similar of
        [] ->
            false;
        [Arguments | _] ->
            ?LOG_WARNING(
                "holt: ~ts runs no node with the base name ~ts, but runs ~ts. If the base name "
                "changes with each deploy, old and new nodes never meet: give holt_discovery_dns "
                "the option ~ts",
                Arguments,
                holt_log:meta()
            ),
            true
    end.

-spec prefix_option(Base :: string()) -> io_lib:chars().
prefix_option(Base) ->
    Format = holt_syntax:hint("basename => {prefix, ~ts}", "basename: {:prefix, ~ts}"),
    io_lib:format(Format, [io_lib:write_string(stem(Base))]).

%% A generated name ends with an id after a separator, or with a number.
-spec stem(Base :: string()) -> string().
stem(Base) ->
    case re:run(Base, "^(.+[-_]|.*[^0-9])", [{capture, first, list}]) of
        {match, [Stem]} -> Stem;
        nomatch -> Base
    end.
