%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Warns when {@link holt} gets a request for an address of `gen_server'.
%%
%% Any term is a name in the default instance, so such a request goes to an unknown name.  It cannot
%% go to the plain function instead: a released program may count on its being dropped.
-module(holt_plain_address).

-include_lib("kernel/include/logger.hrl").

-export([check/3]).

-type function_name() :: call | cast | send.

%% @doc Logs the warning if an address is not a name of the instance, and may be that of a process.
-spec check(Instance :: atom(), Address :: term(), function_name()) -> ok.
check(Instance, Address, Function) ->
    IsMistake = is_in_use(Address) andalso not holt_via:is_name(Instance, Address),
    case IsMistake andalso holt_log:may_say(Instance, addresses) of
        true ->
            ?LOG_WARNING(
                "holt: no process has the holt name ~ts, so a request to it fails or is dropped; "
                "to reach the process that OTP knows by that address, use ~s",
                [holt_error:show(Address, 10), plain(Function)],
                holt_log:meta()
            );
        false ->
            ok
    end.

-spec is_in_use(Address :: term()) -> boolean().
is_in_use(Name) when is_atom(Name) ->
    whereis(Name) =/= undefined;
is_in_use({global, Name}) ->
    is_pid(global:whereis_name(Name));
is_in_use({Name, Node}) when is_atom(Name), is_atom(Node) ->
    lists:member(Node, nodes([this, connected]));
is_in_use(_OtherTerm) ->
    false.

-spec plain(function_name()) -> string().
plain(call) -> holt_syntax:hint("gen_server:call/3", "GenServer.call/3");
plain(cast) -> holt_syntax:hint("gen_server:cast/2", "GenServer.cast/2");
plain(send) -> holt_syntax:hint("erlang:send/2 or global:send/2", "send/2 or :global.send/2").
