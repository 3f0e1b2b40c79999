%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether a keeper's running child stays: moves, and the outcome of a netsplit.
%% Runs in the process of {@link holt_keeper}.
-module(holt_keeper_move).

-include("holt_keeper.hrl").

-export([arrive/2, balance/1, dismiss/1, look/1, move/3]).

-import(holt_keeper_record, [now_ms/0, say/3, say/4, spec/1, with_backup/1]).
-import(holt_keeper_stop, [stop/3, stop/4, take_state/2]).

%% Notes the move that has brought the child here.
-spec arrive(holt_child:move(), #data{}) -> #data{}.
arrive(#{pinned := _} = Move, Data) -> pin(arrive(maps:remove(pinned, Move), Data));
arrive(Move, Data) -> Data#data{move = maps:remove(failed, Move), arrived_ms = now_ms()}.

%% Active redistribution leaves the child where it is until the members change.
-spec pin(#data{}) -> #data{}.
pin(#data{name = Name} = Data) ->
    Data#data{pinned = erlang:phash2(holt_attributes:all(Name))}.

%% Moves the child if it belongs on another member.
-spec balance(#data{}) -> #data{}.
balance(#data{name = Name, id = Id, child = State, pinned = Pinned} = Data) ->
    IsFree = is_pid(State) andalso (Pinned =:= none orelse pin(Data) =/= Data),
    Best = [holt_placement:best(Name, Id, Child) || IsFree, Child <- spec(Data)],
    Booting = [
        Node
     || {ok, {_, Node}} <- Best,
        Child <- spec(Data),
        holt_named:is_booting(Node, Child, holt_children:config(Name))
    ],
    case {Best, Booting =:= [] andalso holt_nif:child_may_move(Name, Id)} of
        {[{ok, Member}], true} ->
            {error, Why} = depart(none, Member, ask, Data),
            _ = Why =:= ignored orelse holt_reports:handoff_failed(Name, Id, stays, Why),
            pin(Data);
        {[{ok, _}], _} ->
            _ = erlang:send_after(?PLACE_MS, self(), {'$gen_cast', balance}),
            Data;
        _ ->
            Data
    end.

%% Moves the child on request.  Returns only if the child stays.  One that was taken over may still
%% run on its former member, so it moves only once the takeover is confirmed.
-spec move(gen_server:from() | none, holt_moves:request(), #data{}) ->
    {ok, 0} | again | {error, holt_moves:error()}.
move(_From, {move, {Name, Node}, _}, #data{name = Name}) when Node =:= node() ->
    {ok, 0};
move(From, {move, {_, Node} = Member, State}, #data{name = Name, id = Id, move = Move} = Data) ->
    MayMove = From =:= none orelse is_map_key(to, Move) orelse holt_nif:child_may_move(Name, Id),
    Specs = [Child || MayMove =:= true, Child <- spec(Data)],
    case [holt_placement:can_run(Node, Child) || Child <- Specs] of
        [true] -> depart(From, Member, State, Data#data{move = Move#{pinned => true}});
        [false] -> {error, {no_code, Node}};
        [] -> again
    end.

%% Returns only if the move fails, and then the process still runs.
-spec depart(gen_server:from() | none, holt_nif:member(), ask | binary(), #data{}) ->
    {error, holt_moves:error()}.
depart(From, {_, Node} = Member, State, #data{name = Name, child = Pid} = Data) ->
    case take_state(State, Data) of
        {ok, Ready} ->
            IsRunning = is_pid(Pid) andalso node(Pid) =:= node() andalso is_process_alive(Pid),
            case {lists:member(Member, holt_placement:takers(Name)), IsRunning} of
                {false, true} -> {error, {no_node_available, Node}};
                _ -> stop(From, {give, Member}, {shutdown, process_redistribution}, Ready)
            end;
        Refused ->
            Refused
    end.

%% Compares the record with the process: a netsplit may have changed the record.
-spec look(#data{}) -> #data{}.
look(#data{name = Name, id = Id, child = State} = Data) ->
    case holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, IsConfirmed} ->
            {Said, Child} = holt_child:decode(Value),
            _ = is_pid(State) andalso carries_state(Said) andalso concede(Data),
            Now = hd([State || is_pid(State)] ++ [Said]),
            %% It may have been given to us: only our own word is confirmed, and lets it move on.
            case (Now =/= Said orelse not IsConfirmed) andalso say(Now, Child, Data) of
                exists -> concede(Data);
                _ -> Data
            end;
        {absent, _, _, _, _, _, _} ->
            Data;
        _ ->
            dismiss(Data)
    end.

%% A move that carries a state, or the versions of a saved one, comes from another copy.  That copy
%% has won, and was moved here before this one had been stopped.
-spec carries_state(holt_child:state()) -> boolean().
carries_state(Said) ->
    maps:with([state, versions], holt_child:move(Said)) =/= #{}.

%% Stops the child, unless this member is still to run it.
-spec dismiss(#data{}) -> #data{}.
dismiss(#data{name = Name, id = Id} = Data) ->
    case {holt_nif:child_get(Name, Id), holt_nif:children_quorate(Name)} of
        {{here, _, _, _, _, _, _}, true} ->
            look(Data);
        {{present, _, _, _, _, _, _}, _} ->
            concede(Data);
        %% While a netsplit heals, the winner's record may arrive before its member is visible.
        {{absent, _, _, _, _, _, _}, true} ->
            concede(Data);
        {Record, IsQuorate} ->
            IsRevived = IsQuorate =:= true andalso revive(Record, Data),
            _ = IsRevived orelse stop(leave, shutdown, Data),
            with_backup(Data)
    end.

%% Another copy of the child has won.  It gets the state of this one, which is then stopped.
-spec concede(#data{}) -> no_return().
concede(#data{name = Name, id = Id, move = Move} = Data) ->
    Config = holt_children:config(Name),
    Asked =
        case holt_handoff:resolves_conflicts(Config) andalso take_state(ask, Data) of
            {ok, #data{move = #{state := Packed}} = Ready} ->
                await_delivery(spawn(fun() -> resolve(Id, Packed, Config) end)),
                Ready#data{move = maps:remove(state, Move)};
            {ok, Ready} ->
                Ready;
            {error, Why} when Why =/= ignored ->
                ok = holt_reports:handoff_failed(Name, Id, stops, Why),
                Data;
            _ ->
                Data
        end,
    stop(leave, {shutdown, process_redistribution}, Asked).

%% If the winner is moving to this member, the state comes back here.  The sender then retries
%% until the next keeper has started the winner.
-spec await_delivery(Sender :: pid()) -> ok.
await_delivery(Sender) ->
    Monitor = monitor(process, Sender),
    receive
        {'DOWN', Monitor, process, Sender, _} -> ok;
        {'$gen_call', From, {resolve, _}} -> gen_server:reply(From, again)
    end.

%% The other copy may not have started yet.
-spec resolve(term(), Packed :: binary(), holt_children:config()) -> ok.
resolve(Id, Packed, #{name := Name, handoff_ms := Ms}) ->
    Send = fun() ->
        Answer = holt_orders:give(Name, Id, {resolve, Packed}),
        case {Answer, holt_child:read(Name, Id)} of
            {{error, not_found}, {_Where, _State, _Child}} -> again;
            _ -> Answer
        end
    end,
    Retry = fun() -> holt_deadline:poll(Send, holt_deadline:new(Ms), timeout) end,
    case holt_deadline:within(Retry, Ms) of
        {ok, ok} -> ok;
        {ok, Why} -> holt_reports:handoff_failed(Name, Id, stops, Why);
        timeout -> holt_reports:handoff_failed(Name, Id, stops, timeout)
    end.

%% A member that takes over a temporary child presumes it dead and ends its record.  If that was a
%% netsplit, the child still runs here and gets a new record.
-spec revive(holt_nif:child() | none | holt_nif:invalid(), #data{}) -> boolean().
revive(none, #data{child = Pid, backup = Value} = Data) when is_pid(Pid), is_binary(Value) ->
    {_, Child} = holt_child:decode(Value),
    case say(Pid, Child, true, Data) of
        {ok, _} -> true;
        _ -> false
    end;
revive(_Record, _Data) ->
    false.
