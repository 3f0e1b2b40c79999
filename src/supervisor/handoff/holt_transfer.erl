%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes the state of a moving child to its next process.
%%
%% The source sends the state to the target's scheduler, and the record only names the members that
%% hold it ({@link holt_held_states}).  A member that takes over from a lost target can therefore
%% fetch it.  A state travels in the record if there is no target, or no connection to it.  The
%% source keeps a copy of that too, because a takeover may replace the record.
-module(holt_transfer).

-export([bytes_max/3, send/5, send_to_winner/3, stored/1, load/3, acknowledge/3]).

%% Room in the record for the target's name.
-define(TARGET_BYTES, 600).
%% A connection sends a larger message in fragments, which later messages can overtake.
-define(FRAGMENT_BYTES, 32768).

%% @doc Returns the size of the largest state that can go to this target.
-spec bytes_max(Name :: atom(), holt_nif:member() | line | here, holt_child:child()) -> integer().
bytes_max(Name, To, Child) ->
    #{handoff_bytes_max := Max} = holt_children:config(Name),
    case To =:= here orelse is_direct(To) of
        true -> Max;
        false -> min(Max, room(Name, Child))
    end.

-spec room(atom(), holt_child:child()) -> integer().
room(Name, Child) ->
    #{spec_bytes_max := Max} = holt_children:config(Name),
    %% A record drops its extra keys if it needs their room.
    Record = holt_child:encode({moving, line}, holt_extra_keys:remove(Child)),
    Max - ?TARGET_BYTES - byte_size(Record).

-spec is_direct(holt_nif:member() | line | here) -> boolean().
is_direct({_, Node}) -> holt_remote:is_linked(Node);
is_direct(_NoMember) -> false.

%% @doc Sends a move's state on its way, and returns what the record has to carry.
-spec send(atom(), term(), holt_nif:member() | line | here, holt_child:child(), Move) -> Move when
    Move :: holt_child:move().
send(Name, Id, To, Child, Move) ->
    case load(Name, Id, Move) of
        #{state := State} = Loaded ->
            {Token, History} = label(Loaded),
            Carried = carry(Name, {Id, Token}, State, To, Child),
            %% The post may take long, and a copy waits only briefly for its record.
            ok = holt_held_states:keep(Name, {Id, Token}, State, History),
            ok = holt_children:notify(Name, holding),
            Rest = maps:without([state, held, token], Loaded),
            with_history(History, maps:merge(Rest, Carried));
        Stateless ->
            Stateless
    end.

-spec carry(atom(), holt_held_states:key(), binary(), holt_nif:member() | line | here, Child) ->
    holt_child:move()
when
    Child :: holt_child:child().
carry(Name, {Id, Token}, State, To, Child) ->
    case is_direct(To) of
        true ->
            _ = post(To, {state, Id, Token, State}),
            #{held => {Token, [To, {Name, node()}]}};
        false ->
            case byte_size(State) =< room(Name, Child) of
                true -> #{state => State, token => Token};
                false -> #{held => {Token, [{Name, node()}]}}
            end
    end.

%% A state that is passed on keeps its token, unless that is a pair, for which no receipt is sent.
-spec label(holt_child:move()) -> {holt_custody:token(), holt_custody:history()}.
label(Move) ->
    History = maps:get(history, Move, []),
    case holt_custody:token(Move) of
        Token when is_integer(Token) -> {Token, History};
        Former -> {new_token(), holt_custody:remember(Former, History)}
    end.

-spec members(Name :: atom()) -> [holt_nif:member()].
members(Name) ->
    case holt_nif:members(Name) of
        {invalid, _} -> [];
        Members -> Members
    end.

%% A token has to differ from the others of its child, also from those of other nodes and of this
%% node's earlier runs.  It is a small integer, since histories stay in memory.
-spec new_token() -> integer().
new_token() ->
    Unique = {node(), erlang:system_time(), erlang:unique_integer()},
    (erlang:phash2(Unique, 1 bsl 32) bsl 27) bor erlang:phash2([Unique]).

-spec with_history(holt_custody:history(), Move) -> Move when Move :: holt_child:move().
with_history([], Move) -> Move;
with_history(History, Move) -> Move#{history => History}.

%% @doc Queues the state of a copy that has lost a conflict, to be merged into the winner.
-spec send_to_winner(Name :: atom(), Id :: term(), holt_child:move()) -> ok.
send_to_winner(_Name, _Id, #{held := {Token, _}} = Move) when
    is_integer(Token), not is_map_key(state, Move)
->
    %% No process here has had the state, so its holders still wait for a receipt.
    ok;
send_to_winner(Name, Id, Move) ->
    case load(Name, Id, Move) of
        #{state := State} ->
            Key =
                case holt_custody:token(Move) of
                    none -> {Id, new_token()};
                    Token -> {Id, Token}
                end,
            ok = holt_held_states:keep_for_winner(Name, Key, State, maps:get(history, Move, [])),
            ok = holt_children:notify(Name, {merge, Key}),
            holt_children:notify(Name, holding);
        #{} ->
            ok
    end.

%% The state has to be there before the record, as this node may be gone by then.
-spec post(holt_nif:member(), {state, term(), holt_custody:token(), binary()}) -> term().
post(To, {_, _, _, State} = Message) when byte_size(State) < ?FRAGMENT_BYTES ->
    erlang:send(holt_children:at(To), Message, [noconnect]);
post(To, Message) ->
    holt_children:ask(To, Message).

%% @doc Returns the move as its record has it.
-spec stored(Move) -> Move when Move :: holt_child:move().
stored(#{held := _} = Move) -> maps:remove(state, Move);
stored(Move) -> Move.

%% @doc Adds the state to a move whose record only names its holders.  If none can be reached, that
%% is logged and the child goes on without the state.  A holder that returns merges it.
-spec load(Name :: atom(), Id :: term(), Move) -> Move when Move :: holt_child:move().
load(Name, Id, #{held := {Token, Holders}} = Move) when not is_map_key(state, Move) ->
    Present = members(Name),
    %% This member is asked too, as its own copy may still be in the scheduler's mailbox.
    Reachable = [
        Holder
     || {_, Node} = Holder <- Holders,
        lists:member(Holder, Present),
        Node =:= node() orelse holt_remote:is_linked(Node)
    ],
    Fetch = fun
        (_Holder, Found) when is_binary(Found) -> Found;
        (Holder, _) -> holt_children:ask(Holder, {fetch, Id, Token})
    end,
    case lists:foldl(Fetch, holt_held_states:fetch(Name, {Id, Token}), Reachable) of
        State when is_binary(State) ->
            Move#{state => State};
        _ ->
            ok = holt_reports:child(Name, Id, {lost, [Node || {_, Node} <- Holders]}, #{}),
            maps:without([held, token, history], Move)
    end;
load(_Name, _Id, Move) ->
    Move.

%% @doc Deletes the local copy of a state that a process has been given, and sends the other holders
%% a receipt.  A holder that gets none sends the state again, and the keeper ignores it.
-spec acknowledge(Name :: atom(), Id :: term(), holt_child:move()) -> ok.
acknowledge(Name, Id, #{held := {Token, Holders}}) ->
    %% A full connection must not hold up the keeper.
    Send = fun(Holder) ->
        spawn(erlang, send, [holt_children:at(Holder), {receipt, Id, Token}, [noconnect]])
    end,
    lists:foreach(Send, [Holder || is_integer(Token), Holder <- Holders -- [{Name, node()}]]),
    holt_held_states:delete(Name, {Id, Token});
acknowledge(Name, Id, #{token := Token}) ->
    holt_held_states:delete(Name, {Id, Token});
acknowledge(_Name, _Id, #{}) ->
    ok.
