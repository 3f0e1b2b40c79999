%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The progress of an import from release 0.1.0, which {@link holt_import} publishes here.
-module(holt_legacy_status).

-export([publish/3, read/1]).

%% @doc Sets what {@link read/1} returns.
-spec publish(Name :: atom(), [holt_nif:member()], IsImported :: boolean()) -> ok.
publish(Name, Members, IsImported) ->
    Before = read(Name),
    _ =
        case Members of
            [] -> persistent_term:erase({?MODULE, Name});
            _ -> persistent_term:put({?MODULE, Name}, {Members, IsImported})
        end,
    _ = read(Name) =/= Before andalso ({holt_remote:process_name(Name), node()} ! holt_wake),
    ok.

%% @doc Returns the old members of an instance, and whether their data has arrived.
-spec read(Name :: atom()) -> {[holt_nif:member()], IsImported :: boolean()}.
read(Name) ->
    persistent_term:get({?MODULE, Name}, {[], true}).
