%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends holtd the options of an instance that it has to respect.
%%
%% The daemon needs the quorum for its health report and for the names of C programs.  Of a
%% supervisor it shows what it places, and where.  It refuses names in the registry of an entity
%% type.  Its programs publish as the scope's option `publish' says.
-module(holt_settings).

-export([new/1, send/4]).

-export_type([settings/0]).

-opaque settings() :: #{
    quorum := majority | non_neg_integer(),
    places => entities | children,
    strategy => strategy(),
    publish => members
}.
-type strategy() :: hash | random | local | custom.

%% @doc Extracts the settings from an instance's options.
-spec new(holt_options:config()) -> settings().
new(#{name := Name, children := #{distribution := Distribution}} = Config) ->
    Places =
        case holt_fenced:is_fenced(Name) of
            true -> entities;
            false -> children
        end,
    #{quorum => quorum(Config), places => Places, strategy => strategy(Distribution)};
new(#{native := #{members_only := 1}} = Config) ->
    #{quorum => quorum(Config), publish => members};
new(#{name := Name} = Config) ->
    case holt_fenced:is_fenced(Name) of
        true -> #{quorum => quorum(Config), places => entities};
        false -> #{quorum => quorum(Config)}
    end.

-spec strategy(Distribution :: term()) -> strategy().
strategy(Distribution) when Distribution =:= uniform; Distribution =:= uniform_quorum -> hash;
strategy({static_quorum, _Count}) -> hash;
strategy(uniform_random) -> random;
strategy(local) -> local;
strategy(_Module) -> custom.

-spec quorum(map()) -> majority | non_neg_integer().
quorum(#{children := #{distribution := uniform_quorum}}) -> majority;
quorum(#{children := #{distribution := {static_quorum, Count}}}) -> Count;
quorum(#{quorum := Quorum}) when Quorum =/= none -> Quorum;
quorum(_Config) -> 0.

%% @doc Sends the settings to those of `Members' that are on hidden nodes.
-spec send([holt_nif:member()], settings(), holt_roll:roll(), holt_links:links()) -> ok.
send(Members, Settings, Roll, Links) ->
    Message = {holt_settings, Settings#{listed => holt_members:declared(holt_roll:members(Roll))}},
    Hidden = nodes(hidden),
    _ = [
        holt_links:send({holt_remote:process_name(Name), Node}, Message, Links)
     || {Name, Node} <- Members, lists:member(Node, Hidden)
    ],
    ok.
