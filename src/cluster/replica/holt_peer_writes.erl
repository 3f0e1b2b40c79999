%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Waits until the local replica has what a peer has written.  The replica process wakes the
%% caller.
-module(holt_peer_writes).

-export([await/4, catch_up/3]).

-export_type([source/0, version/0, result/0]).

%% The node from which the writes come, which decides when the wait is hopeless:
%% `writer': the actor runs there, as a peer of the local instance.
%% `maybe_peer': the actor runs there, but may never greet the local instance.
%% `holder': the actor is lost, and that node has its writes.
-type source() :: {writer | maybe_peer | holder, node()}.
%% The result of `holt_nif:version/1'.  An instance that does not run has written nothing.
-type version() :: {holt_nif:actor(), non_neg_integer()} | holt_nif:invalid().
%% `gone': the writes can no longer come from that source, or the local instance has stopped.
%% `orphaned': the local instance has crashed, and receives nothing until it is started again.
-type result() :: ok | gone | orphaned | late.

%% @doc Waits until the replica has an actor's writes up to a version.
-spec await(Name :: atom(), source(), version(), holt_deadline:deadline()) -> result().
await(Name, Source, {Actor, Seq}, Deadline) when is_integer(Actor), Seq > 0 ->
    Try = fun() -> wait(Name, Source, Actor, Seq, Deadline) end,
    case holt_nif:reached(Name, Actor, Seq) of
        true -> ok;
        _ -> holt_deadline:poll(Try, Deadline, late)
    end;
await(_Name, _Source, _NothingWritten, _Deadline) ->
    ok.

-spec wait(atom(), source(), holt_nif:actor(), holt_nif:seq(), holt_deadline:deadline()) ->
    result() | again.
wait(Name, {Role, Node}, Actor, Seq, Deadline) ->
    Condition = {condition(Role), Node, Actor, Seq},
    Waited = holt_replica:wait(Name, Condition, holt_deadline:left(Deadline)),
    case {holt_nif:reached(Name, Actor, Seq), Waited} of
        {true, _} -> ok;
        {{invalid, _}, _} -> gone;
        {_, ok} -> gone;
        {_, {error, timeout}} -> late;
        {_, {error, no_instance}} -> without_replica(whereis(Name))
    end.

%% A root restarts its replica process at once.  An orphan may stay as it is for `orphan_ms'.
-spec without_replica(Root :: pid() | undefined) -> again | orphaned.
without_replica(undefined) -> orphaned;
without_replica(_Root) -> again.

-spec condition(writer | maybe_peer | holder) -> seen | reached | copied.
condition(writer) -> seen;
condition(maybe_peer) -> reached;
condition(holder) -> copied.

%% @doc Asks a peer for its version, and waits for it.  Returns `gone' too if the peer's instance
%% does not run, and `late' if its node does not answer.
-spec catch_up(Name :: atom(), Peer :: holt_nif:member(), holt_deadline:deadline()) -> result().
catch_up(Name, {Peer, Node}, Deadline) ->
    try holt_remote:rpc(Node, holt_nif, version, [Peer], holt_deadline:left(Deadline)) of
        {invalid, _} -> gone;
        Version -> await(Name, {writer, Node}, Version, Deadline)
    catch
        exit:_NoAnswer -> late
    end.
