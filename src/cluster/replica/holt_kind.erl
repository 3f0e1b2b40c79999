%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How a kind of instance plugs into replication.
%%
%% The replica process handles transport and membership.  It passes every request, message and
%% effect that it does not know to the module of its kind.  All callbacks run in that process.
-module(holt_kind).

-export([optional/4]).

-export_type([event/0]).

-type event() ::
    {call, Request :: term(), gen_server:from()}
    | {info, Message :: term()}
    | {effect, holt_nif:effect()}
    %% A hello is about to be sent to this member, or has come from a new one.
    | {greeting, holt_nif:member(), holt_links:links()}
    | {met, Replica :: pid(), holt_links:links()}
    %% This node is still connected, but its members have been dropped.
    | {silent, node()}
    %% The local node was paused for so long that its peers may have taken over.
    | woke.

%% Called once the native replica is open, before any peer is met.
-callback init(ok | adopted, holt_options:config()) -> {ok, State :: term()} | {error, term()}.
-callback handle(event(), State) -> {ok, State} | unknown.
%% Called when the list of members is stored, before any peer is dropped for it.
-callback members_changed(Name :: atom(), Before :: Members, Members) -> ok when
    Members :: holt_members:members().
%% Returns how to read the members, if they are those of another instance.
-callback follows(holt_options:config()) -> none | {module(), atom(), [term()]}.
%% Evaluates a condition that a process waits for with `{kind, Condition}'.
-callback holds(Name :: atom(), Condition :: atom()) -> boolean().

-optional_callbacks([members_changed/3, follows/1, holds/2]).

%% @doc Calls an optional callback of a kind that has been initialised.
-spec optional(Kind :: module(), Callback :: atom(), [term()], Default :: term()) -> term().
optional(Kind, Callback, Arguments, Default) ->
    case erlang:function_exported(Kind, Callback, length(Arguments)) of
        true -> apply(Kind, Callback, Arguments);
        false -> Default
    end.
