%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers a request to an entity, which it activates if necessary.  Runs in the caller.
%%
%% A request that was never handled is always sent again.  One whose outcome is unknown is sent
%% again only with `retry', under a ticket by which the entity recognises it.
-module(holt_entity_call).

-export([request/4, await_exit/3]).

-export_type([options/0, result/0]).

-type options() :: #{timeout := non_neg_integer(), retry := boolean(), confirm := boolean()}.
-type result() :: {ok, Reply :: term()} | {exit, Why :: term()} | {invalid, holt_error:cause()}.

-define(PAUSE_MS_MAX, 200).
-define(ABSENT_MS_MAX, 20).
-define(EXIT_MS, 5000).
-define(ASK_MS, 2000).

-record(call, {
    config :: holt_entity_config:config(),
    id :: term(),
    operation :: holt_entity_server:operation(),
    ticket :: holt_entity_row:ticket() | none,
    confirm :: boolean(),
    deadline :: holt_deadline:deadline(),
    pause_ms = 4 :: pos_integer(),
    waits = 0 :: non_neg_integer(),
    %% Members whose code is older than the entity's stored state.
    older = [] :: [holt_nif:member()],
    %% The last failure, and whether any attempt may have been stored.
    failure = timeout :: term(),
    is_unsure = false :: boolean()
}).

-spec request(holt_entity_config:config(), term(), holt_entity_server:operation(), options()) ->
    result().
request(Config, Id, Operation, #{timeout := Ms, retry := IsRetried, confirm := IsConfirmed}) ->
    Ticket =
        case IsRetried of
            true -> {os:system_time(millisecond) + Ms, make_ref()};
            false -> none
        end,
    Call = #call{
        config = Config,
        id = Id,
        operation = Operation,
        ticket = Ticket,
        confirm = IsConfirmed,
        deadline = holt_deadline:new(Ms)
    },
    attempt(Ms, Call).

-spec attempt(non_neg_integer(), #call{}) -> result().
attempt(Ms, #call{config = #{name := Name, supervisor := Sup}, id = Id, ticket = Ticket} = Call) ->
    Message = {holt_entity, Call#call.operation, Ticket, Call#call.confirm, Ms},
    case holt_call:attempt({named, Sup, Name, Id}, Message, Ms) of
        {ok, {ok, Reply, Pid}} ->
            %% An earlier attempt may still be on its way, and then the receipt has to stay.
            IsDone = Ticket =/= none andalso not Call#call.is_unsure,
            _ = IsDone andalso gen_server:cast(Pid, {holt_entity, received, Ticket}),
            {ok, Reply};
        again ->
            absent(Call);
        {ok, {error, Why}} ->
            failed(Why, Call);
        {exit, noproc} when Call#call.operation =:= stop -> {ok, none};
        {exit, noproc} ->
            activate(Call);
        {exit, shutdown} ->
            again(Call);
        {exit, {shutdown, _}} ->
            again(Call);
        {exit, timeout} when Call#call.failure =:= timeout -> {exit, timeout};
        {exit, timeout} ->
            give_up(Call#call{is_unsure = true});
        {exit, calling_self} ->
            {exit, calling_self};
        {exit, Reason} ->
            failed({outcome_unknown, Reason}, Call);
        {invalid, Cause} ->
            invalid(Cause, Call)
    end.

%% The entity is starting or stopping, or its node was lost.  Below a quorum that can last.
-spec absent(#call{}) -> result().
absent(#call{config = #{supervisor := Sup}, waits = Waits} = Call) ->
    case holt_nif:children_quorate(Sup) of
        false ->
            pause(Call#call{failure = no_node_available});
        _ ->
            ok = timer:sleep(min(1 + Waits, ?ABSENT_MS_MAX)),
            again(Call#call{waits = Waits + 1})
    end.

-spec activate(#call{}) -> result().
activate(#call{config = #{name := Name}, id = Id, deadline = Deadline} = Call) ->
    Start = {holt_entity_server, start_link, [Name, Id]},
    Options = #{timeout => holt_deadline:left(Deadline)},
    Started =
        case {holt_entity_key:encode(Id), holt_parts:settings(Name)} of
            {{invalid, _} = Invalid, _} -> Invalid;
            {_, {invalid, _} = Invalid} -> Invalid;
            {_, Parts} -> holt_names_write:start(Parts, Id, Start, Options, Call#call.older)
        end,
    case Started of
        {ok, _} -> again(Call);
        {error, {already_registered, _}} -> again(Call);
        {error, no_node_available} -> pause(Call#call{failure = no_node_available});
        {error, Reason} -> pause(Call#call{failure = {not_activated, Reason}});
        {exit, timeout} -> give_up(Call);
        {invalid, Cause} -> invalid(Cause, Call)
    end.

%% The type has stopped on this node between two attempts.
-spec invalid(holt_error:cause(), #call{}) -> result().
invalid(no_instance, #call{is_unsure = true} = Call) -> give_up(Call);
invalid(Cause, _Call) -> {invalid, Cause}.

-spec failed(holt_entity:failure(), #call{}) -> result().
failed({newer_version, Stored, _} = Why, #call{config = #{supervisor := Sup}} = Call) ->
    Members = holt_placement:takers(Sup),
    case older(Stored, Members, Call) of
        Members -> give_up(Call#call{failure = Why});
        Older -> pause(Call#call{failure = Why, older = Older})
    end;
failed(Why, #call{ticket = Ticket} = Call) ->
    Failed =
        case Why of
            {outcome_unknown, Cause} -> Call#call{failure = Cause, is_unsure = true};
            _ -> Call#call{failure = Why}
        end,
    case Ticket =/= none andalso is_transient(Why) of
        true -> pause(Failed);
        false -> give_up(Failed)
    end.

%% A member that does not answer counts as older.
-spec older(Version :: integer(), [holt_nif:member()], #call{}) -> [holt_nif:member()].
older(Version, Members, #call{config = #{name := Name}, deadline = Deadline}) ->
    Nodes = [Node || {_, Node} <- Members, holt_remote:is_linked(Node)],
    Ms = min(?ASK_MS, holt_deadline:left(Deadline)),
    Answers = lists:zip(Nodes, erpc:multicall(Nodes, holt_entity_config, find, [Name], Ms)),
    Able = [Node || {Node, {ok, #{version := Own}}} <- Answers, Own >= Version],
    [Member || {_, Node} = Member <- Members, not lists:member(Node, Able)].

-spec is_transient(holt_entity:failure()) -> boolean().
is_transient({outcome_unknown, Why}) -> Why =/= reply_lost andalso Why =/= clock_skew;
is_transient({store_error, _}) -> true;
is_transient(Why) -> Why =:= fenced.

-spec pause(#call{}) -> result().
pause(#call{pause_ms = Ms, deadline = Deadline} = Call) ->
    %% The caller's own random numbers stay as they are.
    Jitter = erlang:phash2(make_ref(), Ms),
    ok = timer:sleep(min(Ms div 2 + Jitter, holt_deadline:left(Deadline))),
    again(Call#call{pause_ms = min(2 * Ms, ?PAUSE_MS_MAX)}).

-spec again(#call{}) -> result().
again(#call{deadline = Deadline} = Call) ->
    case holt_deadline:left(Deadline) of
        0 -> give_up(Call);
        Ms -> attempt(Ms, Call)
    end.

-spec give_up(#call{}) -> {exit, term()}.
give_up(#call{failure = Why, is_unsure = true}) -> {exit, {outcome_unknown, Why}};
give_up(#call{failure = Why}) -> {exit, Why}.

%% @doc Waits until this node no longer shows the process of an entity that has agreed to stop.
-spec await_exit(holt_entity_config:config(), Id :: term(), pid() | none) -> result().
await_exit(_Config, _Id, none) ->
    {ok, ok};
await_exit(#{name := Name}, Id, Pid) ->
    Deadline = holt_deadline:new(?EXIT_MS),
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, _, _, _} -> true
    after ?EXIT_MS -> demonitor(Monitor, [flush])
    end,
    Gone = fun() -> hd([again || holt_nif:whereis(Name, Id) =:= Pid] ++ [{ok, ok}]) end,
    holt_deadline:poll(Gone, Deadline, {exit, timeout}).
