%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Learns which processes understand the handoff messages.
%%
%% Agents, tasks, supervisors and event managers cannot know these messages, and get none.  Of any
%% other kind of process, meaning a start function and a callback module, one is asked first.  The
%% others wait for the verdict, so that at most one crashes on a message that it does not know.
%%
%% After a failure the others stay where they are.  Those that have to leave are asked all the same,
%% until {@link holt_retrial} gives their kind up.
-module(holt_probe).

-export([profile/4, hands_over/3, is_otp/1, is_machine/1, is_idle/1, activity/1, flush/1]).
-export([claim/3, release/2, learn/3]).

-export_type([kind/0, verdict/0]).

-include("holt_handoff.hrl").

%% So many processes of a kind may hang on the request before no other is asked without need.
-define(HUNG_MAX, 3).
%% The time for the answer of a plain process whose kind has ignored the request before.  Its
%% callers wait meanwhile, and nothing shows whether it is at work.
-define(DOUBTED_MS, 1000).

-type kind() :: {holt_readiness:function_name() | none, module()}.
-type verdict() :: aware | busy | hung | silent | skipped | {crashed, Reason :: term()}.
%% What is known of a kind.
-type fact() :: none | {probing, Keeper :: pid()} | aware | crashes | silent | unaware.
-type profile() :: holt_handoff:profile().

%% @doc Decides what a process gets when it is stopped for this reason.
-spec profile(Name :: atom(), pid() | none, [holt_child:child()], holt_lifecycle:why()) ->
    profile().
profile(_Name, none, _Spec, _Why) ->
    holt_lifecycle:unaware();
profile(Name, Pid, Spec, Why) ->
    #{handoff_tag := Tag, handoff_ms := Ms, handoff_bytes_max := Max, handoff := IsDefault} =
        Config = holt_children:config(Name),
    {Module, IsOtp, MayKnow} = inspect(Pid, ?USES_CALLS(Tag)),
    Kind = {function_name(Spec, Config), Module},
    IsPatient = lists:any(fun holt_child:is_patient/1, Spec),
    HasSuccessor = Why =/= conflict andalso Why =/= abandon,
    Quiet = (holt_lifecycle:unaware())#{
        otp := IsOtp,
        bytes_max := Max,
        patient => IsPatient,
        postpones => HasSuccessor andalso IsOtp andalso has_states(Module),
        conflict_exit => Why =:= conflict andalso holt_compat:is_horde(Name)
    },
    IsWanted = Why =/= abandon andalso (Why =/= conflict orelse ?USES_CALLS(Tag)),
    Asked = Quiet#{ask := IsWanted andalso Ms, die := ?USES_CALLS(Tag), kind => Kind},
    case Spec of
        [#{handoff := true}] -> Asked;
        [#{handoff := false}] -> Quiet;
        _ when not IsDefault -> Quiet;
        _ when not MayKnow -> Quiet#{stays := true};
        _ when not IsWanted; element(1, Why) =:= request -> Asked;
        _ -> with_fact(Config, Kind, holt_lifecycle:is_forced(Why), Asked)
    end.

%% @doc Returns whether a process can be expected to hand over its state.  A names instance asks by
%% default, so there an open trial says nothing.  Any other supervisor has been told to ask.
-spec hands_over(Name :: atom(), pid(), [holt_child:child()]) -> boolean().
hands_over(Name, Pid, Spec) ->
    case profile(Name, Pid, Spec, stop) of
        #{stays := true} -> false;
        #{probe := _} -> map_get(names, holt_children:config(Name)) =:= none;
        #{ask := Ms} -> Ms =/= false
    end.

%% @doc Returns whether a process answers system messages.
-spec is_otp(pid()) -> boolean().
is_otp(Pid) ->
    element(2, inspect(Pid, true)).

%% @doc Returns whether a process is a `gen_statem'.
-spec is_machine(pid()) -> boolean().
is_machine(Pid) ->
    {Module, IsOtp, _MayKnow} = inspect(Pid, true),
    IsOtp andalso has_states(Module).

-spec has_states(module()) -> boolean().
has_states(Module) ->
    erlang:function_exported(Module, callback_mode, 0).

%% @doc Returns true only if a process has handled all its messages, so that it needs no barrier.
-spec is_idle(pid()) -> boolean().
is_idle(Pid) ->
    Items = [message_queue_len, status, current_function],
    case node(Pid) =:= node() andalso process_info(Pid, Items) of
        [{_, 0}, {_, waiting}, {_, {gen_server, loop, _}}] -> true;
        _ -> false
    end.

%% @doc Returns whether a local process waits for its next message.  An OTP process that waits
%% inside a callback is working.  Of any other process, that cannot be known.
-spec activity(pid()) -> waiting | working | exited.
activity(Pid) ->
    case process_info(Pid, [message_queue_len, status, current_function]) of
        [{_, 0}, {_, waiting}, {_, Function}] ->
            case is_loop(Function) orelse not is_otp(Pid) of
                true -> waiting;
                false -> working
            end;
        [_, _, _] ->
            working;
        undefined ->
            exited
    end.

-spec is_loop(mfa() | undefined) -> boolean().
is_loop({erlang, hibernate, _}) -> true;
is_loop({Module, _, _}) -> lists:member(Module, [gen_server, gen_statem, gen_event]);
is_loop(undefined) -> false.

%% @doc Returns when those of these processes that answer system messages have handled the messages
%% that they have now, or have exited.
-spec flush([pid()]) -> ok.
flush(Pids) ->
    Barriers = [{holt_handoff:barrier(Pid), monitor(process, Pid)} || Pid <- Pids, is_otp(Pid)],
    Await = fun({Barrier, Monitor}) ->
        receive
            {Barrier, _} -> demonitor(Monitor);
            {'DOWN', Monitor, process, _, _} -> true
        end
    end,
    lists:foreach(Await, Barriers).

-spec function_name([holt_child:child()], holt_children:config()) ->
    holt_readiness:function_name() | none.
function_name([Child], Config) -> holt_readiness:function_name(Child, Config);
function_name([], _Config) -> none.

%% Processes that have to leave do not take turns behind a slow one of their kind.
-spec with_fact(holt_children:config(), kind(), IsForced :: boolean(), profile()) -> profile().
with_fact(Config, Kind, IsForced, Asked) ->
    IsUrgent = IsForced andalso holt_keepers:fact(Config, {slow, Kind}) =:= true,
    case fact(Config, Kind) of
        aware ->
            Asked;
        crashes ->
            Asked#{stays := true};
        Fault when Fault =:= silent; Fault =:= unaware ->
            IsTried = IsForced andalso not holt_retrial:is_given_up(Config, Kind),
            after_fault(Fault, IsTried, Kind, Asked#{stays := true});
        _Open when IsUrgent ->
            Asked;
        none ->
            Asked#{probe => Kind};
        {probing, Keeper} ->
            Asked#{probe => Kind, awaited => is_process_alive(Keeper)}
    end.

%% A request that is ignored does no harm, so only the processes that may crash need a trial.
-spec after_fault(silent | unaware, IsTried :: boolean(), kind(), profile()) -> profile().
after_fault(silent, true, _Kind, #{otp := true} = Asked) -> Asked#{doubted => true};
after_fault(silent, true, _Kind, #{ask := Ms} = Asked) -> Asked#{ask := min(Ms, ?DOUBTED_MS)};
after_fault(silent, false, _Kind, Asked) -> Asked#{ask := 0};
after_fault(unaware, true, Kind, Asked) -> Asked#{probe => Kind, die := false};
after_fault(unaware, false, _Kind, Asked) -> Asked#{ask := false, die := false}.

%% Returns the callback module, whether the process handles system messages, and whether it may know
%% the handoff messages.  An Agent and a Task have the user's function as their initial call.
-spec inspect(pid(), NeedsCalls :: boolean()) -> {module(), boolean(), boolean()}.
inspect(Pid, NeedsCalls) ->
    case node(Pid) =:= node() andalso process_info(Pid, dictionary) of
        {dictionary, Entries} ->
            {Module, Function, _} = proplists:get_value('$initial_call', Entries, {none, none, 0}),
            Has = fun(Callback, Arity) -> erlang:function_exported(Module, Callback, Arity) end,
            IsServer = Has(handle_call, 3) orelse Has(handle_info, 2) orelse Has(handle_cast, 2),
            IsMachine = Has(callback_mode, 0) orelse Has(system_continue, 3),
            if
                Module =:= supervisor; Module =:= gen_event ->
                    {Module, true, false};
                Function =:= init, IsMachine ->
                    {Module, true, true};
                Function =:= init, IsServer ->
                    {Module, true, Has(handle_call, 3) or not NeedsCalls};
                true ->
                    IsAgent = is_in_gen_server(Pid),
                    {Module, IsAgent, not (IsAgent orelse lists:keymember('$callers', 1, Entries))}
            end;
        _ ->
            {none, false, true}
    end.

-spec is_in_gen_server(pid()) -> boolean().
is_in_gen_server(Pid) ->
    case process_info(Pid, current_stacktrace) of
        {current_stacktrace, Stack} -> lists:keymember(gen_server, 1, Stack);
        undefined -> false
    end.

%% @doc Returns how the calling keeper is to treat its process, whose kind had no verdict when it
%% got this profile.  `first': the keeper has the turn to ask.  `taken': another keeper has it, or
%% has just ended it.  The scheduler then sends `handoff_verdict'.
-spec claim(Name :: atom(), profile(), IsForced :: boolean()) -> {first | ok, profile()} | taken.
claim(Name, #{probe := Kind} = Profile, IsForced) ->
    #{handoff_tag := Tag} = Config = holt_children:config(Name),
    Asked = maps:without([probe, awaited], Profile#{die := ?USES_CALLS(Tag)}),
    Before = fact(Config, Kind),
    case with_fact(Config, Kind, IsForced, Asked) of
        #{awaited := true} ->
            taken;
        #{probe := _} when Before =:= unaware ->
            case holt_retrial:take(Config, Kind) of
                true -> {first, Asked};
                false -> taken
            end;
        #{probe := _} ->
            case is_free(Before) andalso swap(Config, Kind, Before, {probing, self()}) of
                true -> {first, Asked};
                false -> taken
            end;
        Decided ->
            {ok, Decided}
    end.

-spec is_free(fact()) -> boolean().
is_free({probing, Keeper}) -> not is_process_alive(Keeper);
is_free(Fact) -> Fact =:= none.

%% @doc Lets another keeper ask, if the calling one has the turn and has learned nothing.
-spec release(Name :: atom(), kind()) -> ok.
release(Name, Kind) ->
    _ = update(Name, Kind, {probing, self()}, none),
    case holt_retrial:release(holt_children:config(Name), Kind) of
        true -> holt_children:notify(Name, handoff_verdict);
        false -> ok
    end.

%% @doc Remembers how a process has taken the request.  One answer outweighs any failure.
%%
%% `busy' is no verdict: the timer can also fire before a process has crashed on the request or
%% dropped it.  Its keeper goes on waiting, and so do the moves of this kind that can wait, until
%% the process counts as `hung'.
-spec learn(Name :: atom(), kind(), verdict()) -> ok.
learn(Name, Kind, busy) ->
    case holt_keepers:swap_fact(holt_children:config(Name), {slow, Kind}, none, true) of
        true -> holt_children:notify(Name, handoff_verdict);
        false -> ok
    end;
learn(Name, Kind, hung) ->
    Config = holt_children:config(Name),
    Hung = length(holt_keepers:facts(Config, {hung, Kind, '_'})) + 1,
    case Hung < ?HUNG_MAX of
        true ->
            ok = holt_keepers:set_fact(Config, {hung, Kind, Hung}, true),
            release(Name, Kind);
        false ->
            ok
    end;
learn(Name, Kind, skipped) ->
    holt_retrial:skip(holt_children:config(Name), Kind);
learn(Name, Kind, Verdict) ->
    #{handoff_tag := Tag} = Config = holt_children:config(Name),
    case {fact(Config, Kind), Verdict} of
        {aware, _} ->
            ok;
        {Before, aware} ->
            _ = update(Name, Kind, Before, aware),
            ok;
        {Open, _} when Open =:= none; is_tuple(Open) ->
            ok = count_failure(Config, Kind),
            %% Of several keepers with a verdict, the one that records it logs it.
            case update(Name, Kind, Open, fault(Verdict)) of
                true -> holt_reports:unaware(Name, Kind, Tag, Verdict);
                false -> ok
            end;
        {_Fault, _} ->
            count_failure(Config, Kind)
    end.

-spec count_failure(holt_children:config(), kind()) -> ok.
count_failure(#{name := Name} = Config, Kind) ->
    case holt_retrial:fail(Config, Kind) of
        true -> holt_children:notify(Name, handoff_verdict);
        false -> ok
    end.

%% A process may also crash for a reason of its own, and then the others are still asked in a stop.
-spec fault(silent | {crashed, term()}) -> silent | unaware | crashes.
fault(silent) ->
    silent;
fault({crashed, Reason}) ->
    case holt_child:mentions(Reason, fun is_unhandled/1) of
        true -> unaware;
        false -> crashes
    end.

-spec is_unhandled(term()) -> boolean().
is_unhandled({Why, [{_, Callback, _, _} | _]}) when Why =:= function_clause; Why =:= undef ->
    lists:member(Callback, [handle_call, handle_info, handle_event]);
is_unhandled({bad_call, _}) ->
    true;
is_unhandled(<<"attempted to call GenServer", _/binary>>) ->
    true;
is_unhandled(_Term) ->
    false.

-spec update(Name :: atom(), kind(), Before :: fact(), After :: fact()) -> IsChanged :: boolean().
update(Name, Kind, Before, After) ->
    #{redistribution := Redistribution} = Config = holt_children:config(Name),
    HaveStayed = lists:member(Before, [silent, crashes, unaware]),
    case swap(Config, Kind, Before, After) of
        true when HaveStayed, Redistribution =:= active ->
            %% The processes that have stayed because of the earlier verdict are placed again.
            ok = holt_children:notify(Name, handoff_verdict),
            ok = holt_children:notify(Name, balance),
            true;
        true ->
            ok = holt_children:notify(Name, handoff_verdict),
            true;
        false ->
            false
    end.

-spec fact(holt_children:config(), kind()) -> fact().
fact(Config, Kind) ->
    holt_keepers:fact(Config, {handoff, Kind}).

-spec swap(holt_children:config(), kind(), Before :: fact(), After :: fact()) -> boolean().
swap(Config, Kind, Before, After) ->
    holt_keepers:swap_fact(Config, {handoff, Kind}, Before, After).
