%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this member takes the first start of a child, or sends its caller on.
%%
%% Two starts of one child exclude each other only on the same member, and all callers try the
%% members in the same order.  But a booted caller passes over a member that is not ready, and a
%% booting caller does not.  So the first request that reaches a member decides for the others:
%%
%% <ul>
%% <li>`taken': while that start runs here, the others join it.</li>
%% <li>`passed_on': the others follow it to the next member for as long as a mark lasts, also after
%%     the end of the boot.  Only a caller that has found no other member is then served.</li>
%% </ul>
-module(holt_first_start).

-export([unless_passed_on/4]).

-type choice() :: taken | passed_on.

%% @doc Calls `Start', unless the caller is to try the next member.
-spec unless_passed_on(Name :: atom(), Id :: term(), holt_child:child(), Start) ->
    Result | {error, not_ready}
when
    Start :: fun(() -> Result).
unless_passed_on(Name, Id, Child, Start) ->
    Config = holt_children:config(Name),
    Key = key(Id, Child, Config),
    Own = own_choice(Child, Config),
    {IsFirst, Choice} = agree(Key, Own),
    %% A refusal would have the caller start a second copy of a child that is here.
    IsHere = fun() -> holt_keepers:find(Name, Id) =/= error end,
    case Choice =:= taken orelse is_last_resort(Child) orelse IsHere() of
        true when IsFirst ->
            try
                Start()
            after
                holt_marks:forget_first_start(Key)
            end;
        true ->
            Start();
        false ->
            {error, not_ready}
    end.

-spec own_choice(holt_child:child(), holt_children:config()) -> choice().
own_choice(#{needs := Need}, Config) ->
    case holt_readiness:takes_new(Config, Need) of
        true -> taken;
        false -> passed_on
    end;
own_choice(_AnyMemberWillDo, _Config) ->
    taken.

-spec agree(Key :: tuple() | none, choice()) -> {IsFirst :: boolean(), choice()}.
agree(none, Own) -> {false, Own};
agree(Key, Own) -> holt_marks:note_first_start(Key, Own).

%% Returns what the callers of one child have in common.  With generated ids that is its start
%% function, if it is placed by that.  No member is passed over for a static child, and an entity
%% has its own way to a single copy.
-spec key(Id :: term(), holt_child:child(), holt_children:config()) -> tuple() | none.
key(Id, #{start := Start} = Child, #{name := Name} = Config) ->
    case {is_map_key(static, Child) orelse holt_child:is_entity(Child), Config} of
        {true, _} -> none;
        {false, #{ids := unique}} -> {Name, Id};
        {false, #{redistribution := passive}} -> {Name, erlang:phash2(Start, 1 bsl 32)};
        {false, #{}} -> none
    end.

%% See holt_orders:last_resort/5.
-spec is_last_resort(holt_child:child()) -> boolean().
is_last_resort(Child) ->
    maps:with([displaced, deferred, needs], Child) =:= #{displaced => true}.
