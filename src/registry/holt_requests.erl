%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Requests about names that another member holds, and how that member answers them.
-module(holt_requests).

-export([register_at/7, unregister_at/5, update_at/6, await_at/5]).
-export([serve/4, update/4]).

-import(holt_remote, [call/4, reply/2, aside/2, with_version/2]).

-export_type([updated/0]).

-define(IS_UINT64(Number), is_integer(Number), Number >= 0, Number < 1 bsl 64).
-define(IS_CLAIM(How),
    (How =:= new orelse How =:= standby orelse
        (tuple_size(How) =:= 3 andalso element(1, How) =:= replace andalso
            is_integer(element(2, How)) andalso is_integer(element(3, How)) andalso
            element(2, How) > 0 andalso element(2, How) < 1 bsl 64 andalso
            element(3, How) > 0 andalso element(3, How) < 1 bsl 64))
).
-define(IS_LOSS(How), (How =:= exit orelse How =:= standby)).

%% What became of a change of a value; what the fun raised is to be raised where it came from.
-type updated() ::
    {ok, New :: term(), Old :: term()}
    | error
    | {raised, error | exit | throw, Reason :: term(), Stack :: list()}
    | {error, {too_large, Bytes :: non_neg_integer(), Max :: pos_integer()}}
    | holt_nif:invalid().

%% @doc Register a name for a process of another node, or, `{replace, Actor, Birth}', give it
%% a name in the place of that registration.  Actor and seq are for {@link holt_peer_writes}.
-spec register_at(
    Name :: atom(), node(), Key :: term(), Value :: binary(), pid(), holt_nif:claimed(),
    holt_remote:timeout_ms()
) ->
    {ok, Actor :: non_neg_integer(), Seq :: non_neg_integer()}
    | holt_nif:refusal()
    | {error, not_found | changed | unsupported}
    | holt_remote:failure()
    | holt_nif:invalid().
register_at(Name, Node, Key, Value, Pid, How, TimeoutMs) ->
    Request = {claim, Key, Value, Pid, How},
    answer_of(Node, call(Name, {Node, Key}, Request, TimeoutMs)).

%% @doc Unregister a name where it is held, for Caller; `none': it was not.  `remote': it is held
%% by a process of that node now.
-spec unregister_at(
    Name :: atom(), node(), Key :: term(), Caller :: pid(), holt_remote:timeout_ms()
) ->
    {ok | none, Actor :: non_neg_integer(), Seq :: non_neg_integer()}
    | {remote, node()}
    | {error, not_owner}
    | holt_remote:failure()
    | holt_nif:invalid().
unregister_at(Name, Node, Key, Caller, TimeoutMs) ->
    answer_of(Node, call(Name, {Node, Key}, {unregister, Key, Caller}, TimeoutMs)).

%% @doc Change the value of a name of a process of another node.  The fun runs there, in a
%% process of its own.
-spec update_at(
    Name :: atom(), node(), Key :: term(), pid(), fun((term()) -> term()),
    holt_remote:timeout_ms()
) ->
    {{ok, New :: term(), Old :: term()}, Actor :: non_neg_integer(), Seq :: non_neg_integer()}
    | updated()
    | holt_remote:failure().
update_at(Name, Node, Key, Pid, Fun, TimeoutMs) ->
    answer_of(Node, call(Name, {Node, Key}, {update, Key, Pid, Fun}, TimeoutMs)).

%% A member of another version, or with an instance that is ending.
-spec answer_of(node(), {ok, term()} | holt_remote:failure()) -> term().
answer_of(Node, {ok, {invalid, no_instance}}) -> {error, {no_instance, Node}};
answer_of(Node, {ok, {error, unsupported_request}}) -> {error, {no_instance, Node}};
answer_of(_Node, {ok, Answer}) -> Answer;
answer_of(_Node, Failure) -> Failure.

%% @doc Wait at another member, the one on a node that has this key, if one has it.
-spec await_at(
    Name :: atom(), {node(), Key :: term()}, all | quorum | seen, holt_waiters:change(),
    holt_remote:timeout_ms()
) -> ok | {error, timeout} | holt_remote:failure().
await_at(Name, Where, What, {Node, Actor, Seq}, TimeoutMs) ->
    Condition =
        case What of
            seen -> {seen, Node, Actor, Seq};
            _ -> {acked, Seq, What}
        end,
    case call(Name, Where, {await, Condition, TimeoutMs}, TimeoutMs) of
        {ok, ok} -> ok;
        {ok, _} -> {error, {no_instance, element(1, Where)}};
        {error, {unreachable, _}} -> {error, timeout};
        Failure -> Failure
    end.

%% @doc Answers another member's request in the replica process.
-spec serve(term(), gen_server:from(), Name :: atom(), holt_contest:contests()) -> ok | unknown.
serve({lose, Key, Birth, {Actor, WinnerBirth} = Winner, How}, From, _Name, Contests) when
    ?IS_UINT64(Birth), ?IS_UINT64(Actor), ?IS_UINT64(WinnerBirth), ?IS_LOSS(How)
->
    reply(From, holt_contest:lose(Key, {Birth, Winner, How}, Contests));
serve(Request, From, Name, _Contests) ->
    serve(Request, From, Name).

-spec serve(Request :: term(), gen_server:from(), Name :: atom()) -> ok | unknown.
serve({claim, Key, Value, Pid, How}, From, Name) when
    is_binary(Value), is_pid(Pid), ?IS_CLAIM(How)
->
    reply(From, holt_nif:claim(Name, Key, Value, Pid, How));
serve({unregister, Key, Caller}, From, Name) when is_pid(Caller) ->
    reply(From, unregister(Name, Key, Caller));
serve({update, Key, Pid, Fun}, From, Name) when node(Pid) =:= node(), is_function(Fun, 1) ->
    aside(From, fun() ->
        case update(Name, Key, Pid, Fun) of
            {ok, _, _} = Done -> with_version(Done, Name);
            Answer -> Answer
        end
    end);
serve(_Request, _From, _Name) ->
    unknown.

%% Nobody has it: the answer is where that is seen.
-spec unregister(atom(), term(), pid()) ->
    {ok | none, non_neg_integer(), non_neg_integer()}
    | {remote, node()}
    | {error, not_owner}
    | holt_nif:invalid().
unregister(Name, Key, Caller) ->
    case holt_nif:unregister(Name, Key, Caller) of
        none -> with_version(none, Name);
        Answer -> Answer
    end.

%% @doc Change the value of a name of a process of this node.  The fun runs here, and again
%% if somebody changed the value meanwhile.
-spec update(Name :: atom(), Key :: term(), pid(), fun((term()) -> term())) -> updated().
update(Name, Key, Pid, Fun) ->
    case holt_nif:fetch(Name, Key, Pid) of
        none ->
            error;
        {invalid, Cause} ->
            {invalid, Cause};
        {Binary, _Token} = Fetched ->
            Old = holt_value:decode(Name, Binary),
            try Fun(Old) of
                {holt_encoded, _} = Old ->
                    %% Writing the placeholder would replace the value that it stands for.
                    {ok, Old, Old};
                New ->
                    case store(Name, Key, Pid, Fetched, holt_value:encode(Name, New)) of
                        ok -> {ok, New, Old};
                        changed -> update(Name, Key, Pid, Fun);
                        none -> error;
                        {error, Reason} -> {error, Reason};
                        {invalid, Cause} -> {invalid, Cause}
                    end
            catch
                Class:Reason:Stack -> {raised, Class, Reason, Stack}
            end
    end.

%% An unchanged value is not written: it causes neither a delta nor an event.
-spec store(atom(), term(), pid(), {binary(), Token :: term()}, Encoded) ->
    ok | changed | none | {error, term()} | holt_nif:invalid()
when
    Encoded :: binary() | holt_value:refusal() | holt_nif:invalid().
store(_Name, _Key, _Pid, _Fetched, {_, _} = Refused) ->
    Refused;
store(Name, Key, Pid, {Value, _Token} = Fetched, Value) ->
    case holt_nif:fetch(Name, Key, Pid) of
        Fetched -> ok;
        none -> none;
        _ -> changed
    end;
store(Name, Key, Pid, {_Old, Token}, Value) ->
    holt_nif:update(Name, Key, Pid, Token, Value).
