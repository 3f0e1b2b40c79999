%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Which members can run a start function.  Each fact is learned once per node, not per child.
%%
%% A keeper that lacks a fact parks its job.  The scheduler then has the member asked, and again
%% each second while jobs are parked and the answer is no.
-module(holt_readiness).

-include("../child/holt_if.hrl").

-export([function_name/2, need/2, own/2, verdict/3, is_current/2, style/2]).
-export([started/3, failed/4, may_retry/2, refused/4, silent/2]).
%% For the scheduler, and for other nodes
-export([check/1, has_questions/1, reset/2, ask/2, ask/3, has_started/1]).

-export_type([function_name/0, need/0, verdict/0]).

-type function_name() :: {module(), atom(), arity() | none}.
%% The function, and the application that a named process belongs to.
-type need() :: {function_name(), [Application :: atom()]}.
%% `stopped': the application does not run, and `booting': so a start has just failed.
%% `unlinked': it has no connection to this node, and cannot be asked.
-type verdict() :: ready | stopped | booting | failing | no_code | draining | silent | unlinked.

%% How long an answer is good, and how long a member has for it.
-define(FRESH_MS, 1000).
-define(ASK_MS, 3000).
-define(APPS_MS, 200).
%% So many children have to fail, with no start in between, before a function that has worked on
%% this node counts as failing.  It does so for this time, which doubles with each relapse.
-define(FAILURES, 3).
-define(FAILING_MS, 30000).
-define(BOOTING_MS, 5000).
%% Starts that take so long to fail are too far apart to put a child in quarantine.
-define(SLOW_MS, 1000).

-spec function_name(holt_child:child(), holt_children:config()) -> function_name().
function_name(#{start := {Module, Function, Arguments}}, #{extra_arguments := Extra}) ->
    {Module, Function, ?IF(is_list(Arguments), length(Extra ++ Arguments), none)}.

-spec need(holt_children:config(), holt_child:child()) -> need().
need(#{names := none} = Config, Child) ->
    {function_name(Child, Config), []};
need(Config, #{start := {Module, _, _}} = Child) ->
    Find = fun() -> [App || {ok, App} <- [application:get_application(Module)]] end,
    {function_name(Child, Config), cached(Config, {application, Module}, Find)}.

%% @doc Returns the verdict on this member.
-spec own(holt_children:config(), need()) -> verdict().
own(Config, {Function, Apps} = Need) ->
    Code = cached(Config, {own, Need}, fun() -> inspect(Config, Function, Apps) end),
    case holt_keepers:fact(Config, {health, Function}) of
        {Style, [_ | _] = Failed, At, Relapses} when Code =/= no_code ->
            Age = holt_deadline:new(0) - At,
            IsBroken = Style =:= unknown orelse length(Failed) >= ?FAILURES,
            if
                Code =:= stopped, Age < ?BOOTING_MS -> booting;
                Code =:= ready, IsBroken, Age < ?FAILING_MS bsl Relapses -> failing;
                true -> Code
            end;
        _ ->
            Code
    end.

-spec inspect(holt_children:config(), function_name(), [atom()]) -> ready | stopped | no_code.
inspect(#{names := Names}, {Module, Function, Arity}, Apps) ->
    _ = code:ensure_loaded(Module),
    IsThere =
        Arity =:= none orelse erlang:function_exported(Module, Function, Arity) orelse
            erlang:is_builtin(Module, Function, Arity),
    case IsThere andalso (Names =:= none orelse has_started(Apps)) of
        true -> ready;
        false when IsThere -> stopped;
        false -> no_code
    end.

%% @doc Returns whether this node has run its boot script and runs these applications.  The
%% application controller does not answer while it stops one.
-spec has_started([atom()]) -> boolean().
has_started(Applications) ->
    {Phase, Progress} = init:get_status(),
    try
        Progress =:= started andalso
            (Applications =:= [] orelse Phase =:= stopping orelse
                Applications -- [App || {App, _, _} <- application:which_applications(?APPS_MS)] =:=
                    [])
    catch
        exit:_ -> true
    end.

-spec cached(holt_children:config(), term(), fun(() -> Value)) -> Value.
cached(Config, Key, Find) ->
    Now = holt_deadline:new(0),
    case holt_keepers:fact(Config, Key) of
        {Value, Until} when Now < Until ->
            Value;
        _ ->
            Value = Find(),
            ok = holt_keepers:set_fact(Config, Key, {Value, Now + ?FRESH_MS div 4}),
            Value
    end.

%% @doc Returns the verdict on any member.  If that is `unknown', the member is about to be asked.
-spec verdict(Name :: atom(), holt_nif:member(), need()) -> verdict() | unknown.
verdict(Name, {_, Node} = Member, Need) ->
    Config = holt_children:config(Name),
    Now = holt_deadline:new(0),
    IsLinked = holt_remote:is_linked(Node),
    case Member =:= {Name, node()} orelse holt_keepers:fact(Config, {member, Member, Need}) of
        true ->
            Own = own(Config, Need),
            _ = Own =:= ready orelse remember(Config, Member, Need, Own),
            Own;
        _ when not IsLinked ->
            ok = remember(Config, Member, Need, unlinked),
            unlinked;
        {ready, At} when Now < At + 2 * ?FRESH_MS ->
            ready;
        {Verdict, At} when Verdict =/= ready, Verdict =/= unlinked, Now < At + 3 * ?ASK_MS ->
            Verdict;
        _ ->
            ok = remember(Config, Member, Need, unknown),
            ok = holt_children:notify(Name, check),
            unknown
    end.

%% @doc Returns whether a member is known to take offers and states.  Release 0.2.0 does not.
-spec is_current(Name :: atom(), holt_nif:member()) -> boolean().
is_current(Name, Member) ->
    holt_keepers:fact(holt_children:config(Name), {current, Member}) =:= true.

%% @doc Returns whether the starts of a function go through one server.
-spec style(holt_children:config(), function_name() | none) -> unknown | serial | parallel.
style(Config, Function) ->
    hd([Style || {Style, _, _, _} <- [holt_keepers:fact(Config, {health, Function})]] ++ [unknown]).

%% @doc Notes that the calling keeper has started a process.
-spec started(holt_children:config(), holt_child:child(), pid()) -> ok.
started(Config, Child, Pid) ->
    Key = {health, function_name(Child, Config)},
    case holt_keepers:fact(Config, Key) of
        {_, [], _, _} ->
            ok;
        _ ->
            Parent = node(Pid) =:= node() andalso process_info(Pid, parent),
            IsSerial = is_tuple(Parent) andalso Parent =/= {parent, self()},
            holt_keepers:set_fact(Config, Key, {?IF(IsSerial, serial, parallel), [], 0, 0})
    end.

%% @doc Notes that a start has failed after this time.
-spec failed(Name :: atom(), Id :: term(), holt_child:child(), Ms :: timeout()) -> ok.
failed(Name, Id, Child, Ms) ->
    Config = holt_children:config(Name),
    ok = holt_keepers:set_fact(Config, {fails_slowly, function_name(Child, Config)}, Ms > ?SLOW_MS),
    Key = {health, function_name(Child, Config)},
    Now = holt_deadline:new(0),
    {Style, Failed, At, Relapses} = hd(
        [holt_keepers:fact(Config, Key), {unknown, [], 0, 0}] -- [none]
    ),
    More = length([x || Failed =/= [], Relapses < 5, Now - At >= ?FAILING_MS bsl Relapses]),
    Ids = lists:sublist([Id | Failed -- [Id]], ?FAILURES),
    holt_keepers:set_fact(Config, Key, {Style, Ids, Now, Relapses + More}).

%% @doc Returns whether a start is tried on this member without a look at the others.
-spec may_retry(holt_children:config(), need()) -> boolean().
may_retry(Config, {Function, _} = Need) ->
    case own(Config, Need) of
        failing -> holt_keepers:fact(Config, {fails_slowly, Function}) =/= true;
        Verdict -> Verdict =:= ready
    end.

%% @doc Notes that a member has refused an offer.
-spec refused(Name :: atom(), holt_nif:member(), need(), verdict()) -> ok.
refused(Name, Member, Need, Verdict) ->
    remember(holt_children:config(Name), Member, Need, Verdict).

%% @doc Notes that a member does not answer.
-spec silent(Name :: atom(), holt_nif:member()) -> ok.
silent(Name, Member) ->
    Known = holt_keepers:facts(holt_children:config(Name), {member, '_', '_'}),
    _ = [refused(Name, Member, Need, silent) || {{_, Of, Need}, _} <- Known, Of =:= Member],
    ok.

-spec remember(holt_children:config(), holt_nif:member(), need(), verdict() | unknown) -> ok.
remember(Config, Member, Need, Verdict) ->
    holt_keepers:set_fact(Config, {member, Member, Need}, {Verdict, holt_deadline:new(0)}).

%% @doc Forgets the verdicts after a change of members, and all about the members that have gone.
-spec reset(Name :: atom(), Gone :: [holt_nif:member()]) -> ok.
reset(Name, Gone) ->
    Patterns = [{member, '_', '_'} | [{current, Member} || Member <- Gone]],
    lists:foreach(fun(P) -> holt_keepers:forget_facts(holt_children:config(Name), P) end, Patterns).

-spec has_questions(Name :: atom()) -> boolean().
has_questions(Name) ->
    Known = holt_keepers:facts(holt_children:config(Name), {member, '_', '_'}),
    [Key || {Key, {unknown, _}} <- Known] =/= [].

%% @doc Asks all members that are not known to be ready, side by side.  The scheduler is woken for
%% each answer that has changed.
-spec check(Name :: atom()) -> ok.
check(Name) ->
    Config = holt_children:config(Name),
    Check = fun(Member, Need, Before) ->
        Verdict = ask(Name, Member, Need),
        ok = remember(Config, Member, Need, Verdict),
        Verdict =:= Before orelse holt_children:notify(Name, wake)
    end,
    Due = holt_deadline:new(0) - ?FRESH_MS div 2,
    Tasks = [
        spawn_monitor(fun() -> Check(Member, Need, Before) end)
     || {{_, Member, Need}, {Before, At}} <- holt_keepers:facts(Config, {member, '_', '_'}),
        Before =:= unknown orelse (Before =/= ready andalso At < Due)
    ],
    _ = [
        receive
            {'DOWN', Monitor, _, _, _} -> ok
        end
     || {_, Monitor} <- Tasks
    ],
    ok.

%% @doc Asks one member now.
-spec ask(Name :: atom(), holt_nif:member(), need()) -> verdict().
ask(Name, {Peer, Node} = Member, {{Module, Function, Arity}, Apps} = Need) ->
    #{names := Names} = Config = holt_children:config(Name),
    Call = fun(M, F, A) -> holt_remote:rpc(Node, M, F, A, ?ASK_MS) end,
    try
        IsLinked = holt_remote:is_linked(Node),
        IsCurrent = IsLinked andalso Call(code, ensure_loaded, [?MODULE]) =:= {module, ?MODULE},
        ok = holt_keepers:set_fact(Config, {current, Member}, IsCurrent),
        HasCode = fun() ->
            Call(holt_placement, has_code, [Module]) andalso
                (Arity =:= none orelse Call(erlang, function_exported, [Module, Function, Arity]))
        end,
        case IsCurrent orelse not IsLinked orelse HasCode() of
            true when IsCurrent -> Call(?MODULE, ask, [Peer, Need]);
            true when not IsLinked -> unlinked;
            true when Names =:= none -> ready;
            true -> ?IF(Call(holt_named, has_started, [Apps]), ready, stopped);
            false -> no_code
        end
    catch
        _:_ -> silent
    end.

%% @doc Answers another member.
-spec ask(Name :: atom(), need()) -> verdict().
ask(Name, Need) ->
    own(holt_children:config(Name), Need).
