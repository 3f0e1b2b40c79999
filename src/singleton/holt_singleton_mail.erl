%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sees to the messages of a singleton with a lease that leaves its node.
%%
%% The process first works off its mailbox.  If it is a state machine, its postponed casts then go
%% to all nodes that may win the lease, before that is released.  The winner has the others forget
%% them before it delivers them, so no later process gets them again.
-module(holt_singleton_mail).

-include_lib("kernel/include/logger.hrl").

-export([flush/2, deliver/2, peers/1]).

-define(ASK_MS, 1000).
%% The default of a supervisor's `handoff_bytes_max'.
-define(BYTES_MAX, 67108864).

-type config() :: holt_singleton_sup:config().

%% @doc Returns when a process behind a closed gate has nothing left to do, or has exited.
-spec flush(config(), pid()) -> ok.
flush(Config, Pid) ->
    case {holt_probe:is_otp(Pid), holt_probe:is_machine(Pid)} of
        {false, _} ->
            _ = holt_mailbox:work_off([Pid]),
            report_unread(holt_patience:backlog(Pid), Config);
        {true, IsMachine} ->
            ok = holt_probe:flush([Pid]),
            Peers = peers(Config),
            _ = IsMachine andalso Peers =/= [] andalso pass_on(take(Pid), Peers, Config),
            ok
    end.

%% @doc Returns the other nodes that could run the child.
-spec peers(config()) -> [node()].
peers(#{name := Registry}) ->
    Present = holt_view:present(Registry),
    holt_view:nodes([Peer || #{actor := Actor} = Peer <- Present, holt_actor:can_host(Actor)]).

-spec take(pid()) -> {verbatim | redacted, Casts :: [term()]}.
take(Pid) ->
    Monitor = monitor(process, Pid),
    ok = holt_postponed:take(Pid, Monitor),
    holt_postponed:casts(read(Monitor, holt_postponed:new())).

-spec read(Monitor :: reference(), Reading) -> Reading when Reading :: holt_postponed:reading().
read(Monitor, Before) ->
    receive
        {Monitor, Reply} ->
            case holt_postponed:read(Reply, Before) of
                {shown, Reading} -> Reading;
                {more, Reading} -> read(Monitor, Reading)
            end;
        {'DOWN', Monitor, process, _, _} ->
            Before
    end.

%% This node takes the lease again if all others stop.
-spec pass_on({verbatim | redacted, Casts :: [term()]}, Peers :: [node()], config()) -> ok.
pass_on({_, []}, _Peers, _Config) ->
    ok;
pass_on({redacted, Casts}, _Peers, Config) ->
    report_loss(Casts, "its format_status/1 may have changed them", Config);
pass_on({verbatim, Casts}, Peers, #{name := Registry} = Config) ->
    Packed = holt_postponed:pack(none, Casts),
    case {lists:any(fun holt_release:is_previous/1, Peers), byte_size(Packed) > ?BYTES_MAX} of
        {true, _} ->
            report_loss(Casts, "its next node may run holt 0.11.0", Config);
        {false, true} ->
            report_loss(Casts, "they exceed 64 MiB", Config);
        {false, false} ->
            Note = {Packed, [node() | Peers]},
            ok = holt_marks:note_casts(Registry, Note),
            Noted = holt_remote:multicall(Peers, holt_marks, note_casts, [Registry, Note], ?ASK_MS),
            case lists:usort([Answer || {_Node, Answer} <- Noted]) of
                [{ok, ok}] -> ok;
                _ -> report_loss(Casts, "a node that may run it next has not answered", Config)
            end
    end.

%% @doc Sends a new process the casts that its predecessor has left, if there are any.
-spec deliver(config(), pid()) -> ok.
deliver(#{name := Registry}, Pid) ->
    Deliver = fun({Packed, Holders}) ->
        Others = lists:delete(node(), Holders),
        _ = holt_remote:multicall(Others, holt_marks, forget_casts, [Registry], ?ASK_MS),
        ok = holt_marks:forget_casts(Registry),
        {[], Casts} = holt_postponed:unpack(Registry, Packed),
        lists:foreach(fun(Cast) -> gen_statem:cast(Pid, Cast) end, Casts)
    end,
    lists:foreach(Deliver, holt_marks:casts(Registry)).

-spec report_unread(Count :: non_neg_integer(), config()) -> ok.
report_unread(0, _Config) ->
    ok;
report_unread(Count, #{id := Id}) ->
    ?LOG_WARNING(
        "holt: singleton ~ts has to leave with ~b unread messages in its mailbox",
        [holt_error:show(Id, 10), Count],
        holt_log:meta()
    ).

-spec report_loss(Casts :: [term()], Why :: string(), config()) -> ok.
report_loss(Casts, Why, #{id := Id}) ->
    ?LOG_WARNING(
        "holt: singleton ~ts loses ~b casts that it has postponed, because ~s",
        [holt_error:show(Id, 10), length(Casts), Why],
        holt_log:meta()
    ).
