%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes the state of a moving child to its next process.
%%
%% The source sends the state to the target's scheduler, and the record only names the members that
%% hold it.  Each keeps its copy while the record does, so a member that takes over from a lost
%% target can fetch it.  A state travels in the record if there is no target, or if the target runs
%% release 0.2.0.
-module(holt_transfer).

-export([bytes_max/3, send/5, stored/1, load/3, forget/3]).
%% For the scheduler
-export([keep/4, fetch/3, sweep/1]).

-export_type([token/0]).

-type token() :: {node(), integer()}.

%% Room in the record for the target's name.
-define(TARGET_BYTES, 600).
%% How long a copy waits for the record that names it: if a peer has sent it and otherwise.
-define(RECORD_MS, 30000).
-define(PAUSE_MS, 1000).
%% A connection sends a larger message in fragments, which later messages can overtake.
-define(FRAGMENT_BYTES, 32768).

%% @doc Returns the size of the largest state that can go to this target.
-spec bytes_max(Name :: atom(), holt_nif:member() | line | here, holt_child:child()) -> integer().
bytes_max(Name, To, Child) ->
    #{handoff_bytes_max := Max} = holt_children:config(Name),
    case To =:= here orelse is_direct(Name, To) of
        true -> Max;
        false -> min(Max, room(Name, Child))
    end.

-spec room(atom(), holt_child:child()) -> integer().
room(Name, Child) ->
    #{spec_bytes_max := Max} = holt_children:config(Name),
    %% A record drops its extra keys if it needs their room.
    Record = holt_child:encode({moving, line}, holt_extra_keys:remove(Child)),
    Max - ?TARGET_BYTES - byte_size(Record).

-spec is_direct(atom(), holt_nif:member() | line | here) -> boolean().
is_direct(Name, {_, Node} = Member) ->
    holt_remote:is_linked(Node) andalso holt_readiness:is_current(Name, Member);
is_direct(_Name, _NoMember) ->
    false.

%% @doc Sends a move's state on its way, and returns what the record has to carry.
-spec send(atom(), term(), holt_nif:member() | line | here, holt_child:child(), Move) -> Move when
    Move :: holt_child:move().
send(Name, Id, To, Child, Move) ->
    Without = maps:without([state, held], Move),
    case load(Name, Id, Move) of
        #{state := State} ->
            Token = {node(), erlang:unique_integer()},
            IsDirect = is_direct(Name, To),
            case not IsDirect andalso byte_size(State) =< room(Name, Child) of
                true ->
                    Without#{state => State};
                false ->
                    true = keep(Name, {Id, Token}, State, own),
                    _ = IsDirect andalso post(To, {state, Id, Token, State}),
                    ok = holt_children:notify(Name, holding),
                    Without#{held => {Token, [To || IsDirect] ++ [{Name, node()}]}}
            end;
        _ ->
            Without
    end.

%% The state has to be there before the record, as this node may be gone by then.
-spec post(holt_nif:member(), {state, term(), token(), binary()}) -> term().
post(To, {_, _, _, State} = Message) when byte_size(State) < ?FRAGMENT_BYTES ->
    erlang:send(holt_children:at(To), Message, [noconnect]);
post(To, Message) ->
    holt_children:ask(To, Message).

%% @doc Returns the move as its record has it.
-spec stored(Move) -> Move when Move :: holt_child:move().
stored(#{held := _} = Move) -> maps:remove(state, Move);
stored(Move) -> Move.

%% @doc Adds the state to a move whose record only names its holders.  A lost state is logged.
-spec load(Name :: atom(), Id :: term(), Move) -> Move when Move :: holt_child:move().
load(Name, Id, #{held := {Token, Holders}} = Move) when not is_map_key(state, Move) ->
    Present = [Member || Members <- [holt_nif:members(Name)], is_list(Members), Member <- Members],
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
    case lists:foldl(Fetch, fetch(Name, Id, Token), Reachable) of
        State when is_binary(State) ->
            Move#{state => State};
        _ ->
            ok = holt_reports:child(Name, Id, {lost, [Node || {_, Node} <- Holders]}, #{}),
            maps:remove(held, Move)
    end;
load(_Name, _Id, Move) ->
    Move.

%% @doc Deletes the local copy of a state that a process has been given.
-spec forget(Name :: atom(), Id :: term(), holt_child:move()) -> ok.
forget(Name, Id, Move) ->
    _ = [ets:delete(table(Name), {Id, Token}) || #{held := {Token, _}} <- [Move]],
    ok.

%% @doc Stores a copy.  One from a peer has to wait for its record.
-spec keep(Name :: atom(), {Id :: term(), token()}, binary(), own | peer) -> true.
keep(Name, Key, State, peer) ->
    ets:insert(table(Name), {Key, holt_deadline:new(?RECORD_MS), State});
keep(Name, Key, State, own) ->
    ets:insert(table(Name), {Key, holt_deadline:new(?PAUSE_MS), State}).

-spec fetch(Name :: atom(), Id :: term(), token()) -> binary() | none.
fetch(Name, Id, Token) ->
    case ets:lookup(table(Name), {Id, Token}) of
        [{_, _, State}] -> State;
        [] -> none
    end.

%% @doc Deletes the copies that no record names, and returns whether any is left.
-spec sweep(Name :: atom()) -> boolean().
sweep(Name) ->
    Table = table(Name),
    Old = [{{'$1', '$2', '_'}, [{'<', '$2', holt_deadline:new(0)}], ['$1']}],
    _ = [
        ets:delete(Table, Key)
     || {Id, Token} = Key <- ets:select(Table, Old),
        [] =:=
            [T || {_, {moving, #{held := {T, _}}}, _} <- [holt_child:read(Name, Id)], T =:= Token]
    ],
    ets:info(Table, size) > 0.

-spec table(atom()) -> ets:tid().
table(Name) ->
    map_get(states, holt_children:config(Name)).
