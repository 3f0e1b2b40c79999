%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a keeper says to its child's process, and which processes understand it.
%%
%% ```
%%   handoff_tag      holt, swarm, distable                 a module
%%   request          call {Tag, begin_handoff}             {Tag, begin_handoff, Keeper, Ref}
%%   stop             {Tag, die}, then the exit signal      the exit signal
%%   deliver          cast {Tag, end_handoff, State}        {Tag, end_handoff, State}
%%                    (a call for distable)
%%   after a netsplit cast {Tag, resolve_conflict, State}   nothing
%% '''
%%
%% Agents, tasks, supervisors and event managers cannot know these messages, and get none.  Of any
%% other kind of process, meaning a start function and a callback module, one is asked first.
-module(holt_handoff).

-include("../child/holt_if.hrl").

%% Which processes are asked
-export([profile/4, begin_probe/2, end_probe/2, learn/3]).
%% For the keeper of the old process
-export([barrier/1, ask/2, answer/2, die/2, signal/2]).
%% For the keeper of the new process
-export([offer/2, preload/0, deliver/1, resolve/3, caused/2]).

-export_type([refusal/0, profile/0, verdict/0]).

-type refusal() ::
    ignored
    | handoff_timeout
    | {bad_handoff_reply, term()}
    | {too_large, Bytes :: non_neg_integer(), Max :: pos_integer()}.
%% `otp': it answers system messages.  `ask': how long its answer is waited for.  `stays': it moves
%% only if it has to.  `probe': no process of its kind has been asked, and maybe one is `awaited'.
-type profile() :: #{
    otp := boolean(),
    ask := non_neg_integer() | false,
    die := boolean(),
    stays := boolean(),
    bytes_max := non_neg_integer(),
    kind | probe => kind(),
    awaited => boolean()
}.
-type kind() :: {holt_readiness:function_name(), module()}.
-type verdict() :: aware | busy | silent | {crashed, Reason :: term()}.

-define(USES_CALLS(Tag), (Tag =:= holt orelse Tag =:= swarm orelse Tag =:= distable)).
%% There is no verdict on a kind of process yet: the fact is `none' or `{probing, Keeper}'.
-define(IS_OPEN(Fact), (Fact =:= none orelse is_tuple(Fact))).

%% In the dictionary of a keeper: the message for the process that it is starting.
-define(OFFER, '$holt_handoff').

%% @doc Decides what a process gets when it is stopped for this reason.
-spec profile(Name :: atom(), pid() | none, [holt_child:child()], holt_lifecycle:why()) ->
    profile().
profile(_Name, none, _Spec, _Why) ->
    holt_lifecycle:unaware();
profile(Name, Pid, Spec, Why) ->
    #{handoff_tag := Tag, handoff_ms := Ms, handoff_bytes_max := Max, handoff := Default} =
        Config = holt_children:config(Name),
    {Module, IsOtp, MayKnow} = inspect(Pid, ?USES_CALLS(Tag)),
    Own = [IsOn || #{handoff := IsOn} <- Spec],
    Kind = {hd([holt_readiness:function_name(Child, Config) || Child <- Spec] ++ [none]), Module},
    Quiet = (holt_lifecycle:unaware())#{otp := IsOtp, bytes_max := Max},
    IsWanted = Why =/= abandon andalso (Why =/= conflict orelse ?USES_CALLS(Tag)),
    Asked = Quiet#{ask := IsWanted andalso Ms, die := ?USES_CALLS(Tag), kind => Kind},
    %% Processes that have to leave do not take turns behind a slow one of their kind.
    IsUrgent =
        holt_lifecycle:is_forced(Why) andalso holt_keepers:fact(Config, {slow, Kind}) =:= true,
    case {hd(Own ++ [Default]), MayKnow, holt_keepers:fact(Config, {handoff, Kind})} of
        {false, _, _} -> Quiet;
        _ when Own =:= [true] -> Asked;
        {true, false, _} -> Quiet#{stays := true};
        _ when not IsWanted; element(1, Why) =:= request -> Asked;
        {_, _, Open} when IsUrgent, ?IS_OPEN(Open) -> Asked;
        {_, _, none} -> Asked#{probe => Kind};
        {_, _, {probing, Keeper}} -> Asked#{probe => Kind, awaited => is_process_alive(Keeper)};
        {_, _, aware} -> Asked;
        {_, _, crashes} -> Asked#{stays := true};
        {_, _, silent} -> Asked#{stays := true, ask := 0};
        {_, _, unaware} -> Quiet#{stays := true}
    end.

%% Returns the callback module, whether the process handles system messages, and whether it may know
%% the handoff messages.  An Agent and a Task have the user's function as their initial call.
-spec inspect(pid(), NeedsCalls :: boolean()) -> {module(), boolean(), boolean()}.
inspect(Pid, NeedsCalls) ->
    case node(Pid) =:= node() andalso process_info(Pid, [dictionary, current_stacktrace]) of
        [{_, Entries}, {_, Stack}] ->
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
                    IsAgent = lists:keymember(gen_server, 1, Stack),
                    {Module, IsAgent, not (IsAgent orelse lists:keymember('$callers', 1, Entries))}
            end;
        _ ->
            {none, false, true}
    end.

%% @doc Returns whether the calling keeper is the one to ask the first process of this kind.
-spec begin_probe(Name :: atom(), kind()) -> boolean().
begin_probe(Name, Kind) ->
    Config = holt_children:config(Name),
    Before = holt_keepers:fact(Config, {handoff, Kind}),
    IsFree =
        Before =:= none orelse (is_tuple(Before) andalso not is_process_alive(element(2, Before))),
    Before =:= aware orelse
        IsFree andalso holt_keepers:swap_fact(Config, {handoff, Kind}, Before, {probing, self()}).

%% @doc Lets another keeper ask, if the calling one has learned nothing.
-spec end_probe(Name :: atom(), kind()) -> ok.
end_probe(Name, Kind) ->
    _ = update(Name, Kind, {probing, self()}, none),
    ok.

%% @doc Remembers how a process has taken the request.  One answer outweighs any failure.
%%
%% `busy' is no verdict: the timer can also fire before a process has crashed on the request or
%% dropped it.  Its keeper goes on waiting, and so do the moves of this kind that can wait.
-spec learn(Name :: atom(), kind(), verdict()) -> ok.
learn(Name, Kind, busy) ->
    IsFirst = holt_keepers:swap_fact(holt_children:config(Name), {slow, Kind}, none, true),
    _ = IsFirst andalso holt_children:notify(Name, wake),
    ok;
learn(Name, Kind, Verdict) ->
    #{handoff_tag := Tag} = Config = holt_children:config(Name),
    _ =
        case holt_keepers:fact(Config, {handoff, Kind}) of
            aware ->
                false;
            Before when Verdict =:= aware ->
                update(Name, Kind, Before, aware);
            Before ->
                %% Of several keepers with a verdict, the one that records it logs it.
                ?IS_OPEN(Before) andalso update(Name, Kind, Before, fault(Verdict)) andalso
                    holt_reports:unaware(Name, Kind, Tag, Verdict)
        end,
    ok.

%% A process may also crash for a reason of its own, and then the others are still asked in a stop.
-spec fault(silent | {crashed, term()}) -> silent | unaware | crashes.
fault(silent) ->
    silent;
fault({crashed, Reason}) ->
    IsUnhandled = fun
        ({Why, [{_, Callback, _, _} | _]}) when Why =:= function_clause; Why =:= undef ->
            lists:member(Callback, [handle_call, handle_info, handle_event]);
        ({bad_call, _}) ->
            true;
        (<<"attempted to call GenServer", _/binary>>) ->
            true;
        (_) ->
            false
    end,
    ?IF(holt_child:mentions(Reason, IsUnhandled), unaware, crashes).

-spec update(atom(), kind(), Before :: term(), After :: term()) -> IsChanged :: boolean().
update(Name, Kind, Before, After) ->
    #{redistribution := Redistribution} = Config = holt_children:config(Name),
    IsChanged = holt_keepers:swap_fact(Config, {handoff, Kind}, Before, After),
    _ = IsChanged andalso holt_children:notify(Name, wake),
    %% The processes that have stayed because of an earlier verdict are placed again.
    HaveStayed = lists:member(Before, [silent, crashes, unaware]) and (Redistribution =:= active),
    _ = IsChanged andalso HaveStayed andalso holt_children:notify(Name, balance),
    IsChanged.

%% @doc Sends a system message without an effect.  The reply shows that earlier ones are handled.
-spec barrier(pid()) -> reference().
barrier(Pid) ->
    Ref = make_ref(),
    Pid ! {system, {self(), Ref}, {debug, {statistics, get}}},
    Ref.

%% @doc Asks a process for its state.  Its reply is a tuple that begins with the reference.
-spec ask(pid(), holt_children:config()) -> reference().
ask(Pid, #{handoff_tag := Tag}) ->
    Ref = make_ref(),
    Call = {'$gen_call', {self(), Ref}, {Tag, begin_handoff}},
    Pid ! ?IF(?USES_CALLS(Tag), Call, {Tag, begin_handoff, self(), Ref}),
    Ref.

-spec answer(Reply :: tuple(), holt_children:config()) ->
    restart | {resume, binary()} | {error, refusal()}.
answer(Reply, #{handoff_tag := Tag}) ->
    case {Reply, ?USES_CALLS(Tag)} of
        {{_, {resume, State}}, true} -> {resume, term_to_binary(State)};
        {{_, restart}, true} -> restart;
        {{_, ignore}, true} -> {error, ignored};
        {{_, Other}, true} -> {error, {bad_handoff_reply, Other}};
        {{_, handoff_state, State}, false} -> {resume, term_to_binary(State)};
        %% In this vocabulary `ignore' declines to pass on state, not to move.
        {{_, ignore}, false} -> restart;
        _ -> {error, {bad_handoff_reply, Reply}}
    end.

-spec die(pid(), holt_children:config()) -> term().
die(Pid, #{handoff_tag := Tag}) ->
    ok = holt_marks:condemn(self()),
    true = link(Pid),
    Pid ! {Tag, die}.

%% @doc Sends the exit signal, and returns how the process takes it.  The caller gets its exit.
-spec signal(pid(), Reason :: term()) -> traps | obeys | dead.
signal(Pid, Reason) ->
    Info = node(Pid) =:= node() andalso process_info(Pid, [trap_exit, parent, initial_call]),
    Traps = Info =:= false orelse (is_list(Info) andalso hd(Info) =:= {trap_exit, true}),
    _ = Traps andalso holt_marks:condemn(self()),
    true = link(Pid),
    %% An OTP process that traps exits obeys the exit signal of its parent only.
    _ = [
        Pid ! {system, {self(), make_ref()}, {terminate, Reason}}
     || [{_, true}, {_, Parent}, {_, {proc_lib, _, _}}] <- [Info],
        Parent =/= self(),
        Reason =/= kill
    ],
    true = exit(Pid, Reason),
    ?IF(Info =:= undefined, dead, ?IF(Traps, traps, obeys)).

%% @doc Prepares the delivery of a move's state to the process that the caller is about to start.
-spec offer(holt_child:move(), holt_children:config()) -> ok.
offer(#{state := Packed}, #{name := Name, handoff_tag := Tag}) when is_binary(Packed) ->
    _ = [put(?OFFER, end_handoff(Tag, State)) || State <- unpack(Name, Packed)],
    ok;
offer(_Move, _Config) ->
    ok.

%% The keeper does not wait for the reply to a call: the message is ahead of all requests anyway.
-spec end_handoff(atom(), term()) -> tuple().
end_handoff(distable, State) ->
    {'$gen_call', {self(), make_ref()}, {distable, end_handoff, State}};
end_handoff(Tag, State) when ?USES_CALLS(Tag) -> {'$gen_cast', {Tag, end_handoff, State}};
end_handoff(Module, State) ->
    {Module, end_handoff, State}.

%% A state that this VM cannot decode is counted and logged.
-spec unpack(atom(), binary()) -> [term()].
unpack(Name, Packed) ->
    [State || State <- [holt_value:decode(Name, Packed)], State =/= {holt_encoded, Packed}].

%% @doc Puts the offered state into the mailbox of a child that is about to register a name during
%% its start.  Otherwise a request by that name could arrive before the state.
-spec preload() -> ok.
preload() ->
    case get('$ancestors') of
        [Keeper, Name] when node(Keeper) =:= node(), is_atom(Name) ->
            _ = [
                {self() ! Message, Keeper ! {state_delivered, self()}}
             || {ok, #{handoff := IsOn, names := Names}} <- [holt_children:find_config(Name)],
                IsOn orelse Names =/= none,
                put(?OFFER, asked) =:= undefined,
                {dictionary, Entries} <- [process_info(Keeper, dictionary)],
                {?OFFER, Message} <- Entries
            ],
            ok;
        _ ->
            ok
    end.

%% @doc Sends the offered state to the process that has started, unless it has it already.
-spec deliver(pid()) -> ok.
deliver(Pid) ->
    case erase(?OFFER) of
        undefined ->
            ok;
        Message ->
            receive
                {state_delivered, Pid} -> ok
            after 0 ->
                Pid ! Message,
                ok
            end
    end.

%% @doc Sends the surviving copy the state of the other one.
-spec resolve(Winner :: pid(), Packed :: binary(), holt_children:config()) -> ok.
resolve(Winner, Packed, #{name := Name, handoff_tag := Tag}) ->
    _ = [
        gen_server:cast(Winner, {Tag, resolve_conflict, State})
     || ?USES_CALLS(Tag), State <- unpack(Name, Packed)
    ],
    ok.

%% @doc Returns whether a process crashed on one of these messages.
-spec caused(Reason :: term(), holt_children:config()) -> boolean().
caused(Reason, #{handoff_tag := Tag}) ->
    holt_child:mentions(Reason, fun
        (Message) when tuple_size(Message) > 1, element(1, Message) =:= Tag ->
            lists:member(element(2, Message), [begin_handoff, end_handoff, resolve_conflict]);
        (_) ->
            false
    end).
