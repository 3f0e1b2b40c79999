%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists and counts a supervisor's children, from the local replica.
%%
%% Nothing here reads a child's start arguments; see nif_listing.h.  The native code keeps counts by
%% owner and by the node of the process.  Only a process on a node that is not linked, whose owner
%% is present, needs a look at its record.  That occurs during a failover, and behind a relay.
-module(holt_child_list).

-export([list/2, with_missing/2, count/2, fold/3]).

-type child() :: {Id :: term(), pid() | restarting | undefined, worker | supervisor, term()}.
-type counts() :: #{specs | active | supervisors | workers := non_neg_integer()}.

-record(view, {
    name :: atom(),
    options :: holt_child:options(),
    has_quorum :: boolean(),
    linked :: #{node() => []}
}).

%% @doc Puts the entries of `which_children' before `Others'.
-spec list(Name :: atom(), Others :: [child()]) -> [child()] | holt_nif:invalid().
list(Name, Others) ->
    View = view(Name),
    fold(Name, fun(Brief, Children) -> [child(Brief, View) | Children] end, Others).

%% @doc Does the same, and also returns the nodes of the absent owners.
-spec with_missing(Name :: atom(), Others :: [child()]) ->
    {[child()], [node()]} | holt_nif:invalid().
with_missing(Name, Others) ->
    View = view(Name),
    Add = fun
        ({_, absent, {_, Node}, _, _, _} = Brief, {Children, Missing}) ->
            {[child(Brief, View) | Children], Missing#{Node => []}};
        (Brief, {Children, Missing}) ->
            {[child(Brief, View) | Children], Missing}
    end,
    case fold(Name, Add, {Others, #{}}) of
        {invalid, Cause} -> {invalid, Cause};
        {Children, Missing} -> {Children, maps:keys(Missing)}
    end.

%% @doc Counts what {@link list/2} returns, and `Others' more running workers.
-spec count(Name :: atom(), Others :: non_neg_integer()) -> counts() | holt_nif:invalid().
count(Name, Others) ->
    case totals(Name) of
        {invalid, Cause} ->
            {invalid, Cause};
        {Active, Workers, Supervisors} ->
            #{
                specs => Workers + Supervisors + Others,
                active => Active + Others,
                supervisors => Supervisors,
                workers => Workers + Others
            }
    end.

-spec totals(atom()) -> holt_nif:totals() | holt_nif:invalid().
totals(Name) ->
    case holt_nif:children_totals(Name, linked_nodes()) of
        needs_scan ->
            View = view(Name),
            fold(Name, fun(Brief, Totals) -> add(child(Brief, View), Totals) end, {0, 0, 0});
        Totals ->
            Totals
    end.

-spec add(child(), holt_nif:totals()) -> holt_nif:totals().
add({_Id, Process, Type, _Modules}, {Active, Workers, Supervisors}) ->
    Running = Active + length([Process || is_pid(Process)]),
    case Type of
        worker -> {Running, Workers + 1, Supervisors};
        supervisor -> {Running, Workers, Supervisors + 1}
    end.

%% @doc Folds over the briefs of all children.
-spec fold(Name :: atom(), fun((holt_nif:brief(), Acc) -> Acc), Acc) -> Acc | holt_nif:invalid().
fold(Name, Fun, Acc) ->
    fold(Name, Fun, Acc, 0).

-spec fold(atom(), fun((holt_nif:brief(), Acc) -> Acc), Acc, Cursor :: non_neg_integer()) ->
    Acc | holt_nif:invalid().
fold(Name, Fun, Acc, Cursor) ->
    case holt_nif:children_briefs(Name, Cursor) of
        {invalid, Cause} -> {invalid, Cause};
        {Slice, done} -> lists:foldl(Fun, Acc, Slice);
        {Slice, Next} -> fold(Name, Fun, lists:foldl(Fun, Acc, Slice), Next)
    end.

%% A name that is no supervisor's has no configuration, and its scan fails.
-spec view(atom()) -> #view{}.
view(Name) ->
    Options =
        case holt_children:find_config(Name) of
            {ok, Config} -> Config;
            error -> #{ids => unique}
        end,
    #view{
        name = Name,
        options = Options,
        has_quorum = holt_nif:children_quorate(Name) =:= true,
        linked = maps:from_keys(linked_nodes(), [])
    }.

-spec linked_nodes() -> [node()].
linked_nodes() ->
    [node() | lists:filter(fun holt_remote:is_linked/1, nodes(connected))].

-spec child(holt_nif:brief(), #view{}) -> child().
child({Id, Owner, _Member, State, Type, Modules}, #view{options = Options} = View) ->
    Kind = #{type => Type, modules => Modules},
    holt_child:describe(Id, process(Id, Owner, State, View), Kind, Options).

-spec process(term(), holt_nif:child_state(), pid() | atom(), #view{}) ->
    pid() | restarting | undefined.
process(_Id, _Owner, quarantined, _View) ->
    undefined;
process(_Id, absent, _State, _View) ->
    restarting;
process(_Id, here, _State, #view{has_quorum = false}) ->
    restarting;
process(_Id, _Owner, Pid, #view{linked = Linked}) when is_map_key(node(Pid), Linked) ->
    Pid;
process(Id, _Owner, Pid, #view{name = Name}) when is_pid(Pid) ->
    %% A member that takes a child over leaves the lost pid in the record until it has started it.
    case holt_arrival:process(Name, Id) of
        Current when is_pid(Current) -> Current;
        _ -> restarting
    end;
process(_Id, _Owner, _MovingOrRestarting, _View) ->
    restarting.
