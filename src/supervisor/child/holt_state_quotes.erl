%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes a child's state out of a reason that is about to be logged or emitted.
%%
%% The state gets there as an argument in a stack trace, as a value that the runtime quotes
%% ({@link holt_quotes}), or in a handoff message.
-module(holt_state_quotes).

-export([in_exit/1, in_start/1, in_handoff_crash/1, in_bystander/1, in_messages/1, is_handoff/1]).

-define(HAS_STATE(Tag, Verb),
    (is_atom(Tag) andalso (Verb =:= end_handoff orelse Verb =:= resolve_conflict))
).

%% @doc What the child's code has raised or exited with stays.
-spec in_exit(Reason :: term()) -> term().
in_exit(Reason) ->
    in_handoffs(holt_quotes:in_reason(Reason)).

-spec in_handoffs(term()) -> term().
in_handoffs({Tag, Verb, _State}) when ?HAS_STATE(Tag, Verb) -> {Tag, Verb, hidden};
in_handoffs(Other) -> holt_term_scan:map(fun in_handoffs/1, Other).

%% @doc A start that fails has no state, and often no other line in the log, so its own error stays
%% whole.  But it may have failed with the crash of a server that it has called.
-spec in_start(Reason :: term()) -> term().
in_start({Exit, {Module, call, Arguments} = Call}) when is_atom(Module), is_list(Arguments) ->
    {in_exit(Exit), Call};
in_start(Other) ->
    holt_term_scan:map(fun in_start/1, Other).

%% @doc For a crash on one of holt's messages.  A clause for unknown messages may put the state into
%% a reason of its own, so only an exception and the stack trace keep more than their atoms.
-spec in_handoff_crash(Reason :: term()) -> term().
in_handoff_crash(Reason) ->
    without_values(in_exit(Reason)).

-spec without_values(Reason :: term()) -> term().
without_values(#{'__exception__' := true} = Exception) ->
    Exception;
without_values({Error, Detail}) ->
    case holt_term_scan:is_stack(Detail) of
        true -> {without_values(Error), Detail};
        false -> {without_values(Error), without_values(Detail)}
    end;
without_values(Error) ->
    holt_quotes:shape(Error).

%% @doc For the crash of any other process.  It may have called the server that has crashed on one
%% of holt's messages, and then has that server's reason in its own.
-spec in_bystander(Reason :: term()) -> term().
in_bystander(Reason) ->
    case holt_child:mentions(Reason, fun is_handoff/1) of
        true -> in_exit(Reason);
        false -> Reason
    end.

%% @doc For a message or a list of them, as a mailbox or a state machine's queue has them.  It does
%% not look into other messages, which may be large.
-spec in_messages(term()) -> term().
in_messages(Messages) when is_list(Messages) -> holt_term_scan:map(fun in_message/1, Messages);
in_messages(Message) -> in_message(Message).

-spec in_message(term()) -> term().
in_message({'$gen_call', From, Request}) -> {'$gen_call', From, in_message(Request)};
in_message({CastOrEventType, {_, _, _} = Message}) -> {CastOrEventType, in_message(Message)};
in_message({Tag, Verb, _State}) when ?HAS_STATE(Tag, Verb) -> {Tag, Verb, hidden};
in_message(Other) -> Other.

%% @doc Returns whether this is one of the messages of {@link holt_handoff}.
-spec is_handoff(Message :: term()) -> boolean().
is_handoff({Tag, begin_handoff}) -> is_atom(Tag);
is_handoff({Tag, die}) -> lists:member(Tag, [holt, swarm, distable]);
is_handoff({Tag, Verb, _State}) -> ?HAS_STATE(Tag, Verb);
is_handoff({Module, begin_handoff, Keeper, _Ref}) -> is_atom(Module) andalso is_pid(Keeper);
is_handoff(_Other) -> false.
