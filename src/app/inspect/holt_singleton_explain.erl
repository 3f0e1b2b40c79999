%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Describes a singleton: see {@link holt_singleton:explain/1}.
-module(holt_singleton_explain).

-export([is_singleton/1, explain/1, explain/2]).

%% How long the members have to say whether they hold the lease.
-define(ASK_MS, 1000).

-type result() ::
    holt_singleton:explanation() | {invalid, holt_error:cause() | holt_explain_error:cause()}.

%% @doc Returns whether this is the id of a singleton, and not also the name of a supervisor.
-spec is_singleton(term()) -> boolean().
is_singleton(Id) ->
    holt_singleton_sup:find(Id) =/= none andalso
        not is_boolean(holt_nif:children_quorate(holt_parts:supervisor(Id))).

-spec explain(Id :: term()) -> result().
explain(Id) ->
    Config = holt_singleton_sup:find(Id),
    case {holt_singleton_mode:is_pending(Config), Config} of
        {_, none} -> {invalid, no_instance};
        {true, _} -> with_finish(of_other_mode(Config), Config);
        {false, #{store := none, name := Sup}} -> with_finish(supervised(Sup, Id), Config);
        {false, #{name := Registry}} -> with_finish(leased(Registry, Id), Config)
    end.

%% @doc Describes the singleton if `Child' is its id, its pid or a via name of it.
-spec explain(Id :: term(), Child :: term()) -> result() | {error, not_found}.
explain(Id, Id) ->
    explain(Id);
explain(Id, {via, Module, Id}) when Module =:= holt_singleton; Module =:= 'Elixir.Holt.Singleton' ->
    explain(Id);
explain(Id, Child) ->
    Config = holt_singleton_sup:find(Id),
    case {holt_singleton_mode:is_pending(Config), Config} of
        {false, #{store := none, name := Sup}} ->
            with_finish(holt_child_explain:explain(Sup, Child), Config);
        _ ->
            if_process(process(Child), explain(Id))
    end.

-spec with_finish(Result, holt_singleton_sup:config()) -> Result when
    Result :: result() | {error, not_found}.
with_finish(#{} = Explanation, Config) ->
    try holt_singleton_outcome:finish(Config) of
        none -> Explanation;
        Finish -> Explanation#{finished => finished(Finish)}
    catch
        %% The singleton's tree has just stopped.
        exit:_ -> Explanation
    end;
with_finish(Error, _Config) ->
    Error.

-spec finished(holt_singleton_outcome:finish()) -> holt_singleton:finished().
finished(unknown) ->
    #{reason => unknown, time => unknown};
finished({TimeMs, Reason}) ->
    Time = calendar:system_time_to_rfc3339(TimeMs, [{unit, millisecond}, {offset, "Z"}]),
    #{reason => Reason, time => list_to_binary(Time)}.

-spec process(Child :: term()) -> term().
process({via, Module, Via}) -> holt_child_via:whereis(Module, Via);
process(Child) -> Child.

-spec if_process(Process :: term(), result()) -> result() | {error, not_found}.
if_process({invalid, {bad_via, _}} = Invalid, _Result) -> Invalid;
if_process(Pid, #{pid := Pid} = Explanation) when is_pid(Pid) -> Explanation;
if_process(_Other, #{}) -> {error, not_found};
if_process(_Process, Invalid) -> Invalid.

-spec of_other_mode(holt_singleton_sup:config()) -> holt_singleton:explanation().
of_other_mode(#{id := Id, other_name := Other} = Config) ->
    case holt_singleton_mode:other_copy(Config) of
        none -> waiting(Id, undefined, not_started);
        Pid -> running(Id, Other, Pid)
    end.

-spec supervised(Sup :: atom(), Id :: term()) -> result().
supervised(Sup, Id) ->
    case {holt_child_explain:by_id(Sup, Id), holt_nif:children_quorate(Sup)} of
        {{error, not_found}, false} -> waiting(Id, undefined, no_quorum);
        {{error, not_found}, _} -> waiting(Id, undefined, not_started);
        {Result, _} -> Result
    end.

-spec leased(Registry :: atom(), Id :: term()) -> result().
leased(Registry, Id) ->
    case {holt_target_singleton:find(Id), holt_nif:members(Registry)} of
        {_, {invalid, Cause}} ->
            {invalid, Cause};
        {Pid, _} when is_pid(Pid) ->
            running(Id, Registry, Pid);
        {_, Members} ->
            case lease_holders(Members, Id) of
                [Holder | _] -> waiting(Id, Holder, lease_held);
                [] -> waiting(Id, undefined, no_lease)
            end
    end.

-spec lease_holders([holt_nif:member()], Id :: term()) -> [holt_nif:member()].
lease_holders(Members, Id) ->
    Calls = [{Node, holt_singleton, token, [Id]} || {_, Node} <- Members],
    Answers = holt_remote:multicall(Calls, ?ASK_MS),
    [Member || {Member, {ok, {ok, _Token}}} <- lists:zip(Members, Answers)].

-spec running(Id :: term(), Instance :: atom(), pid()) -> holt_singleton:explanation().
running(Id, Name, Pid) ->
    Explanation = #{id => Id, state => running, pid => Pid, member => {Name, node(Pid)}},
    holt_child_explain:with_hang(Explanation).

-spec waiting(Id :: term(), holt_nif:member() | undefined, Reason :: atom()) ->
    holt_singleton:explanation().
waiting(Id, Member, Reason) ->
    #{id => Id, state => waiting, pid => undefined, member => Member, reason => Reason}.
