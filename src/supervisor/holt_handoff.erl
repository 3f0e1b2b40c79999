%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The messages by which a child hands its state to its successor.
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
%% The state travels in the child's record, so it survives the loss of the target.
-module(holt_handoff).

%% For the keeper of the old process
-export([request/2, pack/3, dismiss/2]).
%% For the keeper of the new process
-export([offer/2, preload/0, deliver/1]).
%% After a netsplit
-export([resolves_conflicts/1, resolve/3]).
-export([caused/2]).

-export_type([refusal/0]).

-type refusal() ::
    ignored
    | handoff_timeout
    | {bad_handoff_reply, term()}
    | {too_large, Bytes :: non_neg_integer(), Max :: pos_integer()}.

-define(USES_CALLS(Tag), (Tag =:= holt orelse Tag =:= swarm orelse Tag =:= distable)).

%% How long a process may take to obey `die' before it gets the exit signal.
-define(DIE_MS, 1000).

%% Room in the record for the target's name.
-define(TARGET_BYTES, 600).

%% In the dictionary of a keeper: the message for the process that it is starting.
-define(OFFER, '$holt_handoff').

%% @doc Asks a process for its state.
-spec request(pid(), holt_children:config()) ->
    restart | {resume, term()} | {exited, Reason :: term()} | {error, refusal()}.
request(Pid, #{handoff_tag := Tag, handoff_ms := Ms}) when ?USES_CALLS(Tag) ->
    case gen_server:receive_response(gen_server:send_request(Pid, {Tag, begin_handoff}), Ms) of
        {reply, restart} -> restart;
        {reply, {resume, State}} -> {resume, State};
        {reply, ignore} -> {error, ignored};
        {reply, Other} -> {error, {bad_handoff_reply, Other}};
        {error, {Reason, _}} -> {exited, Reason};
        timeout -> {error, handoff_timeout}
    end;
request(Pid, #{handoff_tag := Module, handoff_ms := Ms}) ->
    Ref = monitor(process, Pid),
    Pid ! {Module, begin_handoff, self(), Ref},
    Answer =
        receive
            {Ref, handoff_state, State} -> {resume, State};
            %% In this vocabulary `ignore' declines to pass on state, not to move.
            {Ref, ignore} -> restart;
            {'DOWN', Ref, process, Pid, Reason} -> {exited, Reason};
            Other when element(1, Other) =:= Ref -> {error, {bad_handoff_reply, Other}}
        after Ms -> {error, handoff_timeout}
        end,
    true = demonitor(Ref, [flush]),
    Answer.

%% @doc Encodes a state, if it fits into the record of this child.
-spec pack(State :: term(), holt_child:child(), holt_children:config()) ->
    {ok, binary()} | {error, refusal()}.
pack(State, Child, #{spec_bytes_max := Max}) ->
    Packed = term_to_binary(State),
    case byte_size(Packed) + byte_size(holt_child:encode({moving, line}, Child)) + ?TARGET_BYTES of
        Bytes when Bytes =< Max -> {ok, Packed};
        Bytes -> {error, {too_large, Bytes, Max}}
    end.

%% @doc Asks a process to exit, and returns whether it did.
-spec dismiss(pid(), holt_children:config()) -> boolean().
dismiss(Pid, #{handoff := true, handoff_tag := Tag, handoff_ms := Ms}) when ?USES_CALLS(Tag) ->
    Monitor = monitor(process, Pid),
    Pid ! {Tag, die},
    receive
        {'DOWN', Monitor, process, Pid, Reason} -> Reason =/= noproc
    after min(Ms, ?DIE_MS) ->
        true = demonitor(Monitor, [flush]),
        false
    end;
dismiss(_Pid, _Config) ->
    false.

%% @doc Prepares the delivery of a move's state to the process that the caller is about to start.
-spec offer(holt_child:move(), holt_children:config()) -> ok.
offer(#{state := Packed}, #{name := Name, handoff_tag := Tag}) when is_binary(Packed) ->
    _ = [put(?OFFER, end_handoff(Tag, State)) || State <- unpack(Name, Packed)],
    ok;
offer(_Move, _Config) ->
    ok.

%% The keeper does not wait for the reply to a call: the message is ahead of all requests anyway.
-spec end_handoff(atom(), term()) -> tuple().
end_handoff(distable, State) -> {'$gen_call', {self(), make_ref()}, {distable, end_handoff, State}};
end_handoff(Tag, State) when ?USES_CALLS(Tag) -> {'$gen_cast', {Tag, end_handoff, State}};
end_handoff(Module, State) -> {Module, end_handoff, State}.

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
             || {ok, #{handoff := true}} <- [holt_children:find_config(Name)],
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

%% @doc Returns whether the surviving copy of a child gets the state of the other one.
-spec resolves_conflicts(holt_children:config()) -> boolean().
resolves_conflicts(#{handoff := Handoff, handoff_tag := Tag}) ->
    Handoff andalso ?USES_CALLS(Tag).

%% @doc Sends the surviving copy the state of the other one.
-spec resolve(Winner :: pid(), Packed :: binary(), holt_children:config()) -> ok.
resolve(Winner, Packed, #{name := Name, handoff_tag := Tag}) ->
    _ = [gen_server:cast(Winner, {Tag, resolve_conflict, State}) || State <- unpack(Name, Packed)],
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
