%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Detects members that run release 0.1.0, with which maps and supervisors cannot replicate.
%% {@link holt_import} imports their data.
-module(holt_legacy).

-export([handle/3, found/2, is_old/1]).

-define(ASK_MS, 5000).

%% @doc Handles an event of a map's or supervisor's replica process.  An old member ignores our
%% hello and repeats its own only rarely, so each hello comes with a request that it rejects,
%% until the node is known to run a later release.
-spec handle(holt_kind:event(), Name :: atom(), State) -> {ok, State} | unknown.
handle({greeting, {_, Node} = Member, Links}, _Name, State) ->
    Request = {'$gen_call', {self(), {?MODULE, Member}}, protocol},
    MayBeOld = lists:member(Node, nodes()) andalso holt_release:is_before(Node, 2),
    _ = MayBeOld andalso holt_links:send(replica(Member), Request, Links),
    {ok, State};
handle({info, {{?MODULE, {Peer, Node}}, Reply}}, Name, State) when is_atom(Peer), is_atom(Node) ->
    _ = is_integer(Reply) orelse found(Name, {Peer, Node}),
    {ok, State};
handle(_Event, _Name, _State) ->
    unknown.

%% @doc Has the instance's root start an import from this member.
-spec found(Name :: atom(), holt_nif:member()) -> ok.
found(Name, Member) ->
    gen_server:cast(Name, {import, Member}).

%% @doc Asks a member whether it is old.  Exits if it runs and does not answer.
-spec is_old(holt_nif:member()) -> boolean().
is_old({_, Node} = Member) ->
    try
        holt_remote:is_linked(Node) andalso
            gen_server:call(replica(Member), protocol, ?ASK_MS) =:= {error, unsupported_request}
    catch
        exit:{Reason, _} when Reason =/= timeout -> false
    end.

-spec replica(holt_nif:member()) -> {atom(), node()}.
replica({Name, Node}) ->
    {holt_remote:process_name(Name), Node}.
