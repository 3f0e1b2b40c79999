%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and writes the record of a keeper's child.
%% Runs in the process of {@link holt_keeper}.
-module(holt_keeper_record).

-include("holt_keeper.hrl").

-export([is_kept/2, leave/2, moving/2, now_ms/0, record/2, record_groups/2, say/3, say/4]).
-export([spec/1, with_backup/1, write/4]).

%% What the record says, if this member is to run the child.
-spec record(atom(), term()) -> {holt_child:state(), holt_child:child()} | none.
record(Name, Id) ->
    case holt_child:read(Name, Id) of
        {here, State, Child} -> {State, Child};
        _ -> none
    end.

%% A temporary child is not started again; but one that was moved goes on.
-spec is_kept(holt_child:state(), #data{}) -> boolean().
is_kept(State, _Data) when not is_pid(State) ->
    true;
is_kept(_State, #data{name = Name, restart = temporary}) ->
    maps:get(restart_temporary_on_node_down, holt_children:config(Name));
is_kept(_State, _Data) ->
    true.

%% Without anything to carry, the short form saves a write.
-spec moving(holt_nif:member() | line, holt_child:move()) -> holt_child:state().
moving(To, Move) ->
    case maps:filter(fun(Key, Value) -> Key =/= to andalso Value =/= #{} end, Move) of
        Carried when map_size(Carried) =:= 0 -> {moving, To};
        Carried -> {moving, Carried#{to => To}}
    end.

-spec spec(#data{}) -> [holt_child:child()].
spec(#data{name = Name, id = Id}) ->
    [Child || {_, Child} <- [record(Name, Id)]].

-spec now_ms() -> integer().
now_ms() ->
    erlang:monotonic_time(millisecond).

-spec with_backup(#data{}) -> #data{}.
with_backup(#data{name = Name, id = Id, child = Pid} = Data) ->
    case is_pid(Pid) andalso not is_kept(Pid, Data) andalso holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, _} -> Data#data{backup = Value};
        _ -> Data
    end.

%% Writes a state to the record.
-spec say(holt_child:state(), holt_child:child(), #data{}) ->
    {ok, holt_nif:seq()} | exists | {error, term()}.
say(State, Child, Data) ->
    say(State, Child, false, Data).

-spec say(holt_child:state(), holt_child:child(), IsNew :: boolean(), #data{}) ->
    {ok, holt_nif:seq()} | exists | {error, term()}.
say(State, Child, IsNew, #data{name = Name, id = Id} = Data) ->
    case holt_keepers:has(Name, Id) of
        true -> write(State, Child, IsNew, Data);
        %% The keeper's instance has ended, and the next one has keepers of its own.
        false -> exists
    end.

%% The same for a keeper that has just found itself in the table.
-spec write(holt_child:state(), holt_child:child(), IsNew :: boolean(), #data{}) ->
    {ok, holt_nif:seq()} | exists | {error, term()}.
write(State, Child, IsNew, #data{name = Name, id = Id}) ->
    case holt_nif:child_run(Name, Id, holt_child:encode(State, Child), IsNew) of
        {ok, Seq} -> {ok, Seq};
        {error, exists} -> exists;
        %% It has ended while it was started again: as little ours as another one's.
        {error, not_found} -> exists;
        {error, Reason} -> {error, Reason};
        {invalid, Reason} -> {error, Reason}
    end.

%% Writes a change of the child's groups to its record.
-spec record_groups(holt_named:change(), #data{}) -> {ok, holt_nif:seq()} | {error, term()}.
record_groups(Change, #data{name = Name, id = Id} = Data) ->
    case [say(State, holt_named:with_group(Change, C), Data) || {State, C} <- [record(Name, Id)]] of
        [{_, _} = Result] -> Result;
        _ -> {error, not_found}
    end.

%% Exits.  If the child is to run here by now, holt_children starts another keeper.
-spec leave(atom(), term()) -> no_return().
leave(Name, Id) ->
    ok = holt_keepers:leave(Name, Id),
    exit({shutdown, {left, Id}}).
