%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which children a start may replace under `replace_failing'.  A record shows only
%% that a child is down, so its keeper has the last word.  {@link holt_replacement} takes the steps.
-module(holt_failing).

-include("holt_keeper.hrl").

-export([is_candidate/3, name_holders/3, is_overtaken/2, name_reserver/3]).
%% For the keeper of the old child
-export([verdict/2, lacks_code/1, suggest_option/2]).

%% @doc Returns whether the keeper of a child is worth asking.  A static child's specification is
%% up to {@link holt_static}.
-spec is_candidate(Id :: term(), New :: holt_child:child(), holt_children:config()) -> boolean().
is_candidate(Id, New, #{name := Name, replace_failing := true}) when not is_map_key(static, New) ->
    case holt_child:read(Name, Id) of
        {Owner, State, Old} -> Owner =/= absent andalso has_failed(State) andalso differs(Old, New);
        none -> false
    end;
is_candidate(_Id, _New, _Config) ->
    false.

-spec has_failed(holt_child:state()) -> boolean().
has_failed({moving, #{failed := _}}) -> true;
has_failed({moving, #{tried := _}}) -> true;
has_failed(State) -> State =:= restarting orelse State =:= quarantined.

-spec differs(holt_child:child(), holt_child:child()) -> boolean().
differs(Old, New) ->
    Keys = [start, restart, shutdown, type, modules],
    maps:with(Keys, Old) =/= maps:with(Keys, New).

%% @doc Returns the candidates that hold names which a new child was refused, except for those that
%% have been asked.
-spec name_holders([holt_lineage:refusal()], New :: holt_child:child(), holt_children:config()) ->
    [Id :: term()].
name_holders(Refusals, New, #{name := Name, names := none, replace_failing := true} = Config) ->
    Holders = fun({Registry, Key, _Pid}) ->
        holt_reservations:holders(Name, holt_child:name_hash(Registry, Key))
    end,
    Ids = lists:uniq(lists:flatmap(Holders, Refusals)) -- maps:get(asked, New, []),
    [Id || Id <- Ids, is_candidate(Id, New, Config)];
name_holders(_Refusals, _New, _Config) ->
    [].

%% @doc Returns whether the reserved names that a start was refused have a process now.  Another
%% start has then replaced their child, and a repeat gets that process.
-spec is_overtaken(holt_lineage:reports(), holt_children:config()) -> boolean().
is_overtaken(#{refusals := Refusals, reserved := Reserved}, #{replace_failing := MayReplace}) ->
    Holders = [
        holt_nif:whereis(Registry, Key)
     || MayReplace, {Registry, Key, Pid} <- Refusals, lists:member(Pid, Reserved)
    ],
    Holders =/= [] andalso lists:all(fun erlang:is_pid/1, Holders).

%% @doc Adds to a failed start the child that is down and has its name, for {@link holt_revival}.
-spec name_reserver(Refused, holt_lineage:reports(), holt_children:config()) ->
    Refused | {reserved_for, Id :: term(), Refused}.
name_reserver(Refused, #{refusals := Refusals, reserved := Reserved}, #{name := Name}) ->
    Ids = [
        Id
     || holt_compat:is_horde(Name),
        {Registry, Key, Pid} <- Refusals,
        lists:member(Pid, Reserved),
        Id <- holt_reservations:holders(Name, holt_child:name_hash(Registry, Key))
    ],
    case Ids of
        [Id | _] -> {reserved_for, Id, Refused};
        [] -> Refused
    end.

%% @doc `again': the child has yet to be tried on this member.
-spec verdict(New :: holt_child:child(), #data{}) -> replaceable | again | kept.
verdict(New, #data{name = Name, id = Id, life = Life, move = Move} = Data) ->
    Differs =
        case holt_child:read(Name, Id) of
            {here, _, Old} -> differs(Old, New) andalso not holt_child:is_packed(New);
            _ -> false
        end,
    IsFailing = is_map_key(failing_since, Move) orelse lacks_code(Data),
    case holt_lifecycle:info(Life) of
        _ when Differs, IsFailing -> replaceable;
        #{state := waiting, reason := none} when Differs -> again;
        _ -> kept
    end.

%% @doc Returns whether the child waits because no member can run its start function.
-spec lacks_code(#data{}) -> boolean().
lacks_code(#data{life = Life}) ->
    #{state := State, reason := Reason} = holt_lifecycle:info(Life),
    State =:= waiting andalso Reason =:= no_node_available.

%% @doc Logs the option when the start of a child that can block another begins to fail.
-spec suggest_option(holt_child:child(), #data{}) -> ok.
suggest_option(#{static := _}, _Data) ->
    ok;
suggest_option(_Child, #data{move = #{failing_since := _}}) ->
    ok;
suggest_option(Child, #data{name = Name, id = Id}) ->
    case holt_children:config(Name) of
        #{replace_failing := false, ids := Ids} when Ids =:= unique; is_map_key(names, Child) ->
            holt_reports:child(Name, Id, blocks_starts, #{});
        #{} ->
            ok
    end.
