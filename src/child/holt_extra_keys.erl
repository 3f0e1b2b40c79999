%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The keys of a child specification that OTP does not define.  A placement module may read
%% them.
%%
%% They are stored as one of the child's groups, because members of earlier releases pass those on
%% unchanged.  They stay encoded, so that a member that cannot decode them can still run the child.
-module(holt_extra_keys).

-export([store/2, expand/1]).

-define(STANDARD, [id, start, restart, shutdown, type, modules]).

%% @doc Adds the extra keys of a specification to the new child that was made from it.
-spec store(Spec :: map(), Child :: map()) -> map().
store(Spec, Child) ->
    case maps:without(?STANDARD, Spec) of
        Extra when map_size(Extra) =:= 0 -> Child;
        Extra -> Child#{groups => [{'$holt_extra', term_to_binary(Extra)}]}
    end.

%% @doc Returns the child with its extra keys at the top level, as the user gave them.
-spec expand(Child :: map()) -> map().
expand(#{groups := [{'$holt_extra', Bytes}]} = Child) when is_binary(Bytes) ->
    case holt_value:open(Bytes) of
        {_, #{} = Extra} -> maps:merge(maps:remove(groups, Child), Extra);
        _Undecodable -> maps:remove(groups, Child)
    end;
expand(Child) ->
    Child.
