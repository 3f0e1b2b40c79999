%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes one attempt of a C program's call or confirmed cast to an entity.
%%
%% The program repeats the request through another node if this one is lost.  So the ticket is the
%% program's, and the entity keeps its receipt until the daemon has the reply.
-module(holt_relay_entity).

-export([check/2, request/5, acknowledge/1]).

-export_type([operation/0, options/0, result/0]).

-type operation() :: {call | cast, Request :: term()}.
-type options() :: #{
    timeout := non_neg_integer(),
    retry := boolean(),
    confirm := boolean(),
    is_repeat := boolean(),
    ticket := {UnixDeadlineMs :: integer(), reference()}
}.
%% After `lost' the outcome is unknown, and another node may still find it out.
-type result() ::
    {ok, holt_target_entity:receipt(), Reply :: term()}
    | {exited | outcome_unknown, Why :: term()}
    | timeout
    | lost
    | not_ready
    | no_entity_type
    | bad_id.

%% @doc Returns whether this node can make a request to the entity.
-spec check(Type :: atom(), Id :: term()) -> ok | not_ready | no_entity_type | bad_id.
check(Type, Id) ->
    case {holt_nif:is_open(Type), holt_entity_config:find(Type), holt_entity_key:of_id(Id)} of
        {false, _, _} -> not_ready;
        {true, {invalid, _}, _} -> no_entity_type;
        {true, _, {invalid, _}} -> bad_id;
        {true, _, _} -> ok
    end.

-spec request(Type :: atom(), Id :: term(), operation(), options(), Program :: pid()) -> result().
request(Type, Id, {call, _} = Call, #{retry := true, ticket := Ticket} = Options, Program) ->
    attempt({Type, Id}, Call, Ticket, Options, Program);
request(Type, Id, {call, _} = Call, #{retry := false} = Options, Program) ->
    attempt({Type, Id}, Call, none, Options, Program);
request(Type, Id, {cast, Message}, #{ticket := {DeadlineMs, Series}} = Options, Program) ->
    Ticket = holt_cast_ticket:new(DeadlineMs, holt_cast_ticket:first(Series)),
    case attempt({Type, Id}, {casts, [Message]}, Ticket, Options, Program) of
        %% The entity had no room, and its receipt keeps any other attempt from being applied.
        {ok, _Receipt, 0} -> {exited, overloaded};
        Result -> Result
    end.

-spec attempt({atom(), term()}, holt_entity_protocol:operation(), Ticket, options(), pid()) ->
    result()
when
    Ticket :: holt_entity_row:ticket() | none.
attempt({Type, Id}, Operation, Ticket, #{is_repeat := IsRepeat} = Options, Program) ->
    Own = (maps:with([timeout, retry, confirm], Options))#{attempt => {Ticket, IsRepeat}},
    result(holt_target_entity:request(Type, Id, Operation, Own, Program)).

-spec result(holt_target:result()) -> result().
result({ok, {Reply, Receipt}}) -> {ok, Receipt, Reply};
result({exit, timeout}) -> timeout;
result({exit, {outcome_unknown, timeout}}) -> timeout;
result({exit, {outcome_unknown, no_instance}}) -> lost;
result({exit, {outcome_unknown, Why}}) -> {outcome_unknown, Why};
result({exit, Failure}) -> {exited, Failure};
result({invalid, no_instance}) -> not_ready;
result({invalid, _Id}) -> bad_id.

%% @doc Lets the entity forget the receipt of a result that has reached the daemon.
-spec acknowledge(Receipt :: term()) -> ok.
acknowledge({Pid, {_, _} = Ticket}) when is_pid(Pid) ->
    holt_target_entity:return_ticket(Pid, Ticket);
acknowledge(_Other) ->
    ok.
