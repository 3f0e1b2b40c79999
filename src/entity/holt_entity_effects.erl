%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Holds back what a callback asks for until it has returned: its casts to entities, and the
%% deletion of its own.  Runs in the entity, and keeps them in its process dictionary.
-module(holt_entity_effects).

%% For the entity
-export([collect/1, take/0, muted/2, send_unsaved/1]).
%% For the functions that a callback calls
-export([cast/2, send_earlier/2, delete/0, request_id/0]).

-export_type([source/0, casts/0]).

%% How long unsaved casts wait for the stored ones before them.
-define(ORDER_MS, 5000).

%% Whatever is the same each time a request is handled.  `none': it is handled only once.
-type source() :: tuple() | none.
%% The latest first.
-type casts() :: #{holt_entity_outbox:address() => [term(), ...]}.

-record(effects, {
    source :: source(),
    casts = #{} :: casts(),
    is_deleted = false :: boolean()
}).

%% @doc Begins a callback.
-spec collect(source()) -> ok.
collect(Source) ->
    _ = put(?MODULE, #effects{source = Source}),
    ok.

%% @doc Ends a callback.  Nothing is held back if it has erased the dictionary.
-spec take() -> {casts(), IsDeleted :: boolean()}.
take() ->
    case put(?MODULE, undefined) of
        #effects{casts = Casts, is_deleted = IsDeleted} -> {Casts, IsDeleted};
        undefined -> {#{}, false}
    end.

%% @doc Runs `init/1' only for its result.
-spec muted(module(), Id :: term()) -> {ok, term(), term(), term()} | {error, term()}.
muted(Module, Id) ->
    ok = collect(none),
    Result = holt_entity_callback:init(Module, Id),
    _ = take(),
    Result.

%% @doc Sends casts as an ordinary process does, after the entity's stored ones.
-spec send_unsaved(casts()) -> ok.
send_unsaved(Casts) ->
    maps:foreach(fun(Receiver, Messages) -> send(Receiver, Messages, ?ORDER_MS) end, Casts).

-spec send(holt_entity_outbox:address(), [term()], Ms :: non_neg_integer()) -> ok.
send(Receiver, Messages, Ms) ->
    ok = holt_entity_couriers:await([Receiver], Ms),
    Send = fun(Message) -> ok = holt_outbox:send({holt_target_entity, Receiver}, Message) end,
    lists:foreach(Send, lists:reverse(Messages)).

%% @doc Makes a cast of any process.
-spec cast(holt_entity_outbox:address(), Message :: term()) -> ok.
cast(Receiver, Message) ->
    case get(?MODULE) of
        #effects{casts = Casts} = Effects ->
            Messages = [Message | maps:get(Receiver, Casts, [])],
            _ = put(?MODULE, Effects#effects{casts = Casts#{Receiver => Messages}}),
            ok;
        undefined ->
            send(Receiver, [Message], ?ORDER_MS)
    end.

%% @doc Puts the entity's casts to a receiver ahead of a call to it.
-spec send_earlier(holt_entity_outbox:address(), Ms :: non_neg_integer()) -> ok.
send_earlier(Receiver, Ms) ->
    case get(?MODULE) of
        #effects{casts = #{Receiver := Messages} = Casts} = Effects ->
            _ = put(?MODULE, Effects#effects{casts = maps:remove(Receiver, Casts)}),
            send(Receiver, Messages, Ms);
        _ ->
            send(Receiver, [], Ms)
    end.

%% @doc Has the entity deleted when its callback returns.
-spec delete() -> ok | outside_callback.
delete() ->
    case get(?MODULE) of
        #effects{} = Effects ->
            _ = put(?MODULE, Effects#effects{is_deleted = true}),
            ok;
        undefined ->
            outside_callback
    end.

%% @doc Returns the id of the request that the callback handles.
-spec request_id() -> binary() | outside_callback.
request_id() ->
    case get(?MODULE) of
        #effects{source = none} = Effects ->
            _ = put(?MODULE, Effects#effects{source = {make_ref(), os:system_time()}}),
            request_id();
        #effects{source = Source} ->
            Digest = erlang:md5(term_to_binary(Source, [{minor_version, 2}])),
            string:lowercase(binary:encode_hex(Digest));
        undefined ->
            outside_callback
    end.
