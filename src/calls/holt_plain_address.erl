%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Routes the requests that {@link holt} gets for an atom, `{Name, Node}' or `{global, Name}'.
%%
%% Any term is a name in the default instance, and such a name comes first.  An address that no
%% process can have by OTP's rules stays a name too, so a new node still waits to learn of it.
-module(holt_plain_address).

-export([route/2]).

-export_type([address/0]).

-type address() :: atom() | {atom(), node()} | {global, term()}.

-spec route(Instance :: atom(), Address :: term()) -> {plain, address()} | name.
route(Instance, Address) ->
    case may_be_in_use(Address) andalso not is_name(Instance, Address) of
        true -> {plain, Address};
        false -> name
    end.

-spec may_be_in_use(Address :: term()) -> boolean().
may_be_in_use(Name) when is_atom(Name) ->
    whereis(Name) =/= undefined;
may_be_in_use({global, Name}) ->
    is_pid(global:whereis_name(Name));
may_be_in_use({Name, Node}) when is_atom(Name), is_atom(Node) ->
    %% The plain function connects to the node if need be.
    lists:member($@, atom_to_list(Node));
may_be_in_use(_OtherTerm) ->
    false.

%% The name of a process below a child is kept for it too, while the child moves or restarts.
-spec is_name(Instance :: atom(), Address :: term()) -> boolean().
is_name(Instance, Address) ->
    Sup = holt_parts:supervisor(Instance),
    holt_via:is_name(Instance, Address) orelse
        (holt_name_owner:has_children(Sup) andalso holt_lookup:is_claimed(Sup, Instance, Address)).
