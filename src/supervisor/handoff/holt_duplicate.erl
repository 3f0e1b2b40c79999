%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells a process whether another copy of it has won.
%%
%% The answer is read from the child's record when it is asked for, so it holds whichever event
%% stops the process: the conflict itself, or a stop of the node that comes before it.
-module(holt_duplicate).

-export([is_duplicate/0, is_lost/2, note_loss/2, note_copy/1, note_if_beaten/3]).
-export([must_not_write/2, watch_if_lost/2, note_refused/4]).

%% A supervisor whose child cannot get its name back gives up within the grace time and this margin.
-define(ESCALATION_MS, 1000).

-spec is_duplicate() -> boolean().
is_duplicate() ->
    is_duplicate(lineage(), holt_lineage:child_of(self())).

-spec is_duplicate(Lineage :: [pid()], holt_lineage:child() | none) -> boolean().
is_duplicate(Lineage, Child) ->
    lists:any(fun holt_marks:is_loser/1, Lineage) orelse is_outranked(Child).

%% @doc Returns whether the calling process belongs to a copy that has lost, and has read this key.
-spec must_not_write(Map :: term(), Key :: term()) -> boolean().
must_not_write(Map, Key) ->
    holt_nif:are_writes_watched() andalso
        begin
            Lineage = [Pid || Pid <- lists:usort(lineage()), node(Pid) =:= node()],
            Child = holt_lineage:child_of(self()),
            Reads = fun() -> holt_map_reads:of_key(reads(Lineage, Child), Map, Key) end,
            case standing(Lineage, Child) of
                lost -> Reads() =/= [];
                beaten -> holt_map_reads:has_missed(Reads());
                running -> false
            end
        end.

%% `beaten': the copy still serves, and its rival may turn out to be stale.  Its successor then
%% starts from its writes.  So they count, unless it has itself missed a write to that key.
%%
%% A duplicate is `running' if its tree may outlive the process in it that has lost a name.
-spec standing(Lineage :: [pid()], holt_lineage:child() | none) -> lost | beaten | running.
standing(Lineage, Child) ->
    IsCopy = lists:any(fun holt_marks:is_copy/1, Lineage ++ tops(Child)),
    IsDuplicate = IsCopy orelse is_duplicate(Lineage, Child),
    case IsDuplicate andalso {is_final(Lineage, Child, IsCopy), IsCopy orelse is_beaten(Child)} of
        {true, _} -> lost;
        {false, true} -> beaten;
        _ -> running
    end.

-spec is_final(Lineage :: [pid()], holt_lineage:child() | none, IsCopy :: boolean()) -> boolean().
is_final(_Lineage, none, IsCopy) ->
    IsCopy;
is_final(Lineage, _Child, _IsCopy) ->
    lists:any(fun holt_marks:has_lost_any/1, Lineage) orelse is_stopping(Lineage).

-spec is_beaten(holt_lineage:child() | none) -> boolean().
is_beaten(#{supervisor := Name, id := Id}) -> holt_nif:child_verdict(Name, Id) =:= lost;
is_beaten(none) -> false.

-spec is_stopping(Lineage :: [pid()]) -> boolean().
is_stopping(Lineage) ->
    holt_marks:is_condemned(self()) orelse lists:any(fun is_stopped_by_supervisor/1, Lineage).

%% An OTP supervisor monitors a child only while it stops it.
-spec is_stopped_by_supervisor(pid()) -> boolean().
is_stopped_by_supervisor(Pid) ->
    case process_info(Pid, [parent, monitored_by]) of
        [{parent, Parent}, {monitored_by, Watchers}] when node(Parent) =:= node() ->
            lists:member(Parent, Watchers) andalso
                element(1, proc_lib:translate_initial_call(Parent)) =:= supervisor;
        _ ->
            false
    end.

-spec reads(Lineage :: [pid()], holt_lineage:child() | none) -> [holt_map_reads:read()].
reads(Lineage, none) ->
    lists:flatmap(fun holt_map_reads:of_process/1, Lineage);
reads(Lineage, #{supervisor := Name, keeper := Keeper} = Child) ->
    OfChild = [
        holt_map_reads:of_child(Config, Keeper, tops(Child))
     || {ok, Config} <- [holt_children:find_config(Name)]
    ],
    lists:append([reads(Lineage, none) | OfChild]).

-spec tops(holt_lineage:child() | none) -> [pid()].
tops(#{supervisor := Name, id := Id, role := Role}) when Role =/= starting ->
    holt_keepers:process(Name, Id);
tops(_NoneOrStarting) ->
    [].

%% @doc Has the writes of a child checked if its record shows a loss that is not marked yet.
-spec watch_if_lost(Supervisor :: atom(), Id :: term()) -> ok.
watch_if_lost(Name, Id) ->
    _ = is_lost(Name, Id) andalso holt_marks:watch_writes(),
    ok.

%% @doc Returns whether another member has the better claim to a child.
-spec is_lost(Supervisor :: atom(), Id :: term()) -> boolean().
is_lost(Name, Id) ->
    lists:member(holt_nif:child_verdict(Name, Id), [lost, undecided]).

%% @doc Notes that a process is about to be stopped because it has lost a name.  If it is below a
%% child, the rest of that tree may follow it.
-spec note_loss(Loser :: pid(), GraceMs :: pos_integer()) -> ok.
note_loss(Loser, GraceMs) ->
    ok = note_copy(Loser),
    case holt_lineage:child_of(Loser) of
        #{role := descendant, supervisor := Name, id := Id} ->
            Note = fun(Top) -> holt_marks:note_loser(Top, GraceMs + ?ESCALATION_MS) end,
            lists:foreach(Note, holt_keepers:process(Name, Id));
        _ ->
            ok
    end.

%% @doc Notes that a child's process is stopped as a copy, even if this member gets the child back.
-spec note_copy(pid()) -> ok.
note_copy(Pid) ->
    ok = holt_marks:note_copy(Pid),
    holt_marks:note_loser(Pid, holt_marks:lifetime_ms()).

%% @doc Does the same for a process of a start that is interrupted because another copy has won.
%% Once the top of its tree is killed, it can no longer find its child's record.
-spec note_if_beaten(Supervisor :: atom(), Id :: term(), pid()) -> ok.
note_if_beaten(Name, Id, Pid) ->
    case lists:member(holt_nif:child_verdict(Name, Id), [lost, undecided, superseded]) of
        true -> note_copy(Pid);
        false -> ok
    end.

%% @doc Does the same for a process that has started, and finds its name or its record taken.
-spec note_refused(Supervisor :: atom(), Id :: term(), pid(), Refusal :: term()) -> ok.
note_refused(_Name, _Id, Pid, {error, {already_started, _}}) -> note_copy(Pid);
note_refused(Name, Id, Pid, _Refusal) -> note_if_beaten(Name, Id, Pid).

%% The calling process and those above it.  An ancestor with a local name is listed by that name.
-spec lineage() -> [pid()].
lineage() ->
    {parent, Parent} = process_info(self(), parent),
    Listed = lists:append([List || List <- [get('$callers'), get('$ancestors')], is_list(List)]),
    lists:filter(fun erlang:is_pid/1, lists:map(fun resolve/1, [self(), Parent | Listed])).

-spec resolve(term()) -> term().
resolve(Name) when is_atom(Name) -> whereis(Name);
resolve(Other) -> Other.

%% A record of this member that does not name the running process has come from the other copy,
%% which was moved here or lost.  Just after a start it does not name it either, but no gate is
%% closed then.
-spec is_outranked(holt_lineage:child() | none) -> boolean().
is_outranked(#{role := starting, supervisor := Name, id := Id}) ->
    is_lost(Name, Id);
is_outranked(#{supervisor := Name, id := Id}) ->
    case {holt_child:read(Name, Id), holt_keepers:process(Name, Id)} of
        {none, _} -> false;
        {{here, Said, _}, [Pid]} when Said =/= Pid -> holt_gate:is_closed(Pid);
        {{here, _, _}, _} -> false;
        {{_Elsewhere, _, _}, _} -> true
    end;
is_outranked(none) ->
    false.
