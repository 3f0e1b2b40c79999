%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What becomes of processes that have lost a name, and who decides that they have.
%%
%% Two members have given one name to two processes.  Where the rule is keep_newest or
%% keep_oldest the native code decides, and says who has lost (`conflict').  Where it is a
%% function, the native code asks (`contest') on the node of the newer one, again and again
%% until one of the two is gone:
%%
%% ```
%%   contest --> a process runs the function --> verdict, kept
%%       the own one loses    --> holt_nif:lose/5
%%       the other one loses  --> a process tells its member, which does that
%%       both                 --> likewise, and it becomes a standby
%%       none                 --> likewise, then the own one goes
%%   contest, again --> the verdict is told again
%% '''
%%
%% Under either rule, {@link holt_registry_plugin} may take a conflict over, as a supervisor does
%% for two copies of one child.  For that, the native code can report a registration that loses by
%% rank (`outranked') instead of removing it.
%%
%% A loser gets an exit signal, and is killed if it is there after the grace time.
-module(holt_contest).

-include_lib("kernel/include/logger.hrl").

-export([new/2, outranked/3, conflict/3, grace/2, contest/3, down/3, lose/3, last/2, counts/1]).
-export([last_conflict/2, tidy/2, exit_reason/2]).
%% For spawn_monitor/3
-export([finish/1]).

-export_type([contests/0, conflict/0, last/0]).

%% Losers that are remembered.
-define(LAST_MAX, 1000).

%% Functions that run at a time.  Further conflicts wait.
-define(RUNNING_MAX, 1000).
%% Rivals whose nodes are asked at a time whether the plugin resolves their conflict.
-define(ASKING_MAX, 64).
%% How long it takes to tell another member, in milliseconds.
-define(TELL_MS, 5000).
%% A verdict that has not been asked for in this time is forgotten, at most as long again later.
-define(FORGET_MS, 60000).

%% Places in the tally.
-define(CONTESTS, 1).
-define(CONTESTS_FAILED, 2).
-define(LOSERS_KILLED, 3).

-type conflict() :: {Loser :: pid(), Key :: term(), Value :: binary(), Winner :: pid()}.
-type last() :: #{
    lost := pid(),
    won := pid(),
    value := term(),
    %% Milliseconds since 1970.
    at_ms := integer()
}.
-type pair() :: {holt_nif:actor(), holt_nif:birth(), holt_nif:actor(), holt_nif:birth()}.

-record(contest, {
    own :: holt_nif:rival(),
    other :: holt_nif:rival(),
    verdict = undefined :: undefined | holt_resolver:verdict(),
    %% The process that decides or tells.
    running = undefined :: undefined | reference(),
    touched_ms :: integer()
}).

-record(contests, {
    name :: atom(),
    rule :: keep_newest | keep_oldest | {module(), atom()},
    exit :: wrapped | bare | none,
    grace_ms :: pos_integer(),
    %% The timer of tidy/2 runs exactly while there are pairs.
    pairs = #{} :: #{pair() => #contest{}},
    running = #{} :: #{reference() => pair()},
    %% The pairs that wait for one of those processes to exit, and their keys.
    waiting = #{} :: #{pair() => term()},
    doubts = #{} :: #{holt_nif:birth() => fun(() -> term())},
    asking = #{} :: #{reference() => []},
    %% The last conflicts, and their keys from the oldest on.
    last = #{} :: #{term() => {pos_integer(), last()}},
    order = queue:new() :: queue:queue({term(), pos_integer()}),
    %% How many conflicts there have been.
    count = 0 :: non_neg_integer(),
    tally :: counters:counters_ref()
}).

-opaque contests() :: #contests{}.

%% @doc No conflicts yet, of an instance with these rules.
-spec new(Name :: atom(), holt_options:config()) -> contests().
new(Name, #{conflict := Rule, conflict_exit := Exit, conflict_grace_ms := GraceMs}) ->
    #contests{
        name = Name,
        rule = Rule,
        exit = Exit,
        grace_ms = GraceMs,
        tally = holt_log:tally(Name)
    }.

%% @doc How often a function has decided, and failed to, and how many losers were killed, since
%% the instance was started.
-spec counts(Name :: atom()) -> #{contests | contests_failed | losers_killed => integer()}.
counts(Name) ->
    Tally = holt_log:tally(Name),
    #{
        contests => counters:get(Tally, ?CONTESTS),
        contests_failed => counters:get(Tally, ?CONTESTS_FAILED),
        losers_killed => counters:get(Tally, ?LOSERS_KILLED)
    }.

%%--------------------------------------------------------------------
%% Conflicts

%% @doc Takes the name from a local process whose rival ranks higher, unless the plugin resolves
%% the conflict.  The native code reports them again every second.
-spec outranked(Own :: holt_nif:rival(), Winner :: holt_nif:rival(), contests()) -> contests().
outranked(#{birth := Birth} = Own, Winner, #contests{name = Name, doubts = Doubts} = Contests) ->
    #{actor := Actor, birth := WinnerBirth} = Winner,
    Lose = fun() -> holt_nif:lose(Name, Birth, Actor, WinnerBirth, exit) end,
    case holt_registry_plugin:arbitration(Name, Own, Winner) of
        registry ->
            _ = Lose(),
            Contests;
        {plugin, _Confirm} ->
            Contests;
        {unknown, Confirm} ->
            Resolve = fun() -> Confirm() orelse Lose() end,
            ask_rivals(Contests#contests{doubts = Doubts#{Birth => Resolve}})
    end.

-spec ask_rivals(contests()) -> contests().
ask_rivals(#contests{doubts = Doubts, asking = Asking} = Contests) ->
    case map_size(Asking) < ?ASKING_MAX andalso maps:next(maps:iterator(Doubts)) of
        {Birth, Resolve, _} ->
            {_, Monitor} = spawn_monitor(Resolve),
            Contests#contests{doubts = maps:remove(Birth, Doubts), asking = Asking#{Monitor => []}};
        _ ->
            Contests
    end.

%% @doc A process of this node has lost a name, or, `Replaced', it was given to another one.
-spec conflict(conflict(), Replaced :: boolean(), contests()) -> contests().
conflict(_Conflict, true, Contests) ->
    Contests;
conflict({Loser, Key, Binary, Winner} = Conflict, false, #contests{} = Contests) ->
    #contests{name = Name, exit = Exit, grace_ms = GraceMs} = Contests,
    Value = holt_value:decode(Binary),
    case Exit of
        none ->
            ok;
        _ ->
            Reason = exit_reason(Exit, {name_conflict, {Key, Value}, Name, Winner}),
            ok = holt_registry_plugin:lost(Name, Conflict, Reason, GraceMs),
            %% Who watches hears of it first.
            ok = holt_events:exit_after(Name, Loser, Reason),
            _ = erlang:send_after(GraceMs, self(), {holt_grace, Loser}),
            ok
    end,
    Last = #{
        lost => Loser, won => Winner, value => Value, at_ms => erlang:system_time(millisecond)
    },
    Metadata = #{key => Key, value => Value, lost => Loser, won => Winner},
    ok = holt_bell:tell(Name, [holt, name, conflict], #{count => 1}, Metadata),
    Text = "name conflict: ~ts has lost the name ~ts to ~ts on ~ts",
    ok = say(Text, [show(Loser), show(Key), show(Winner), node(Winner)], Metadata, Contests),
    remember(Key, Last, Contests).

%% @doc Returns the exit reason for a value of the option `conflict_exit'.
-spec exit_reason(wrapped | bare, Conflict :: tuple()) -> tuple().
exit_reason(wrapped, Conflict) -> {shutdown, Conflict};
exit_reason(bare, Conflict) -> Conflict.

%% @doc The grace time of a loser is over.
-spec grace(pid(), contests()) -> contests().
grace(Loser, #contests{grace_ms = GraceMs} = Contests) when
    node(Loser) =:= node()
->
    case is_process_alive(Loser) of
        true ->
            true = exit(Loser, kill),
            ok = counters:add(Contests#contests.tally, ?LOSERS_KILLED, 1),
            Text = "killed ~ts, which was still running ~b ms after losing a name conflict",
            ok = say(Text, [show(Loser), GraceMs], #{killed => Loser}, Contests),
            Contests;
        false ->
            Contests
    end;
grace(_Loser, Contests) ->
    Contests.

%% @doc The last conflict about a name in which a process of this node has lost it, if it is
%% remembered: the last 1,000 are.
-spec last_conflict(Name :: atom(), Key :: term()) -> none | last().
last_conflict(Name, Key) ->
    case holt_replica:ask(Name, {last_conflict, Key}, 5000) of
        {ok, Answer} -> Answer;
        {error, _} -> none
    end.

%% @doc The last conflict about this name, if it is remembered.
-spec last(Key :: term(), contests()) -> none | last().
last(Key, #contests{last = All}) ->
    case All of
        #{Key := {_, Last}} -> Last;
        #{} -> none
    end.

-spec remember(term(), last(), contests()) -> contests().
remember(Key, Last, #contests{last = All, order = Order, count = Count} = Contests) ->
    Next = Count + 1,
    forget_oldest(Contests#contests{
        last = All#{Key => {Next, Last}},
        order = queue:in({Key, Next}, Order),
        count = Next
    }).

%% A key may be in the queue several times; its last place counts.  Each conflict adds one place, so
%% the count shows whether the queue is full.  `queue:len/1' would walk it.
-spec forget_oldest(contests()) -> contests().
forget_oldest(#contests{last = All, order = Order, count = Count} = Contests) ->
    case Count > ?LAST_MAX of
        true ->
            {{value, {Key, Number}}, Rest} = queue:out(Order),
            Left =
                case All of
                    #{Key := {Number, _}} -> maps:remove(Key, All);
                    #{} -> All
                end,
            Contests#contests{last = Left, order = Rest};
        false ->
            Contests
    end.

%%--------------------------------------------------------------------
%% Contests

%% @doc The native code asks which of two may keep a name.
-spec contest(Own :: holt_nif:rival(), Other :: holt_nif:rival(), contests()) -> contests().
contest(Own, Other, #contests{pairs = Pairs, running = Running} = Contests) ->
    Pair = pair(Own, Other),
    Now = erlang:monotonic_time(millisecond),
    case Pairs of
        #{Pair := #contest{running = undefined} = Contest} ->
            %% It may have another value by now; the verdict stays.
            follow(Pair, Contest#contest{own = Own, other = Other, touched_ms = Now}, Contests);
        #{Pair := _} ->
            Contests;
        #{} when map_size(Running) >= ?RUNNING_MAX ->
            Contests#contests{waiting = (Contests#contests.waiting)#{Pair => map_get(key, Own)}};
        #{} ->
            _ = map_size(Pairs) =:= 0 andalso tidy_later(),
            decide(Pair, #contest{own = Own, other = Other, touched_ms = Now}, Contests)
    end.

-spec pair(holt_nif:rival(), holt_nif:rival()) -> pair().
pair(#{actor := Actor, birth := Birth}, #{actor := OtherActor, birth := OtherBirth}) ->
    {Actor, Birth, OtherActor, OtherBirth}.

%% The native code repeats a contest only once a second, which would limit the rate of verdicts to
%% ?RUNNING_MAX in that time.
-spec start_waiting(contests()) -> contests().
start_waiting(#contests{running = Running} = Contests) when map_size(Running) >= ?RUNNING_MAX ->
    Contests;
start_waiting(#contests{waiting = Waiting} = Contests) ->
    case maps:next(maps:iterator(Waiting)) of
        {Pair, Key, _} ->
            Rest = Contests#contests{waiting = maps:remove(Pair, Waiting)},
            start_waiting(contest_if_open(Pair, Key, Rest));
        none ->
            Contests
    end.

%% A registration may have changed or ended during the wait.  The function must not run then, as it
%% could stop the only process that is left.
-spec contest_if_open(pair(), Key :: term(), contests()) -> contests().
contest_if_open({OwnActor, OwnBirth, Actor, Birth}, Key, #contests{name = Name} = Contests) ->
    Claims = holt_nif:explain(Name, Key),
    case {with_id({OwnActor, OwnBirth}, Claims), with_id({Actor, Birth}, Claims)} of
        {[#{winner := true} = Own], [#{visible := true} = Other]} ->
            contest(rival(Key, Own), rival(Key, Other), Contests);
        _ ->
            Contests
    end.

%% @doc Forgets the old verdicts.  The replica process calls this when it gets `holt_tidy'.
-spec tidy(NowMs :: integer(), contests()) -> contests().
tidy(Now, #contests{pairs = Pairs} = Contests) ->
    Left = maps:filter(
        fun(_, #contest{running = Running, touched_ms = Ms}) ->
            Running =/= undefined orelse Ms + ?FORGET_MS > Now
        end,
        Pairs
    ),
    _ = map_size(Left) > 0 andalso tidy_later(),
    Contests#contests{pairs = Left}.

-spec tidy_later() -> reference().
tidy_later() ->
    erlang:send_after(?FORGET_MS, self(), holt_tidy).

%% In a process of its own, which ends with the verdict.
-spec decide(pair(), #contest{}, contests()) -> contests().
decide(Pair, #contest{own = Own, other = Other} = Contest, #contests{} = Contests) ->
    #contests{name = Name, rule = Rule} = Contests,
    Decide = fun() ->
        case is_left_to_plugin(Name, Own, Other) of
            true -> undecided;
            false -> holt_resolver:judge(Rule, Name, Own, Other)
        end
    end,
    run(Pair, Contest, 2 * holt_resolver:limit_ms(), Decide, Contests).

-spec is_left_to_plugin(atom(), Own :: holt_nif:rival(), Other :: holt_nif:rival()) -> boolean().
is_left_to_plugin(Name, Own, Other) ->
    case holt_registry_plugin:arbitration(Name, Own, Other) of
        registry -> false;
        {_PluginOrUnknown, Confirm} -> Confirm()
    end.

%% Do what the verdict says, as far as it is not done.
-spec follow(pair(), #contest{}, contests()) -> contests().
follow(Pair, #contest{verdict = undefined} = Contest, Contests) ->
    decide(Pair, Contest, Contests);
follow({_, OwnBirth, Actor, Birth}, #contest{verdict = other}, #contests{name = Name} = Contests) ->
    %% The conflict comes back as an effect.
    _ = holt_nif:lose(Name, OwnBirth, Actor, Birth, exit),
    Contests;
follow({OwnActor, OwnBirth, _, Birth} = Pair, Contest, #contests{name = Name} = Contests) ->
    #contest{own = #{key := Key}, other = #{member := Member}, verdict = Verdict} = Contest,
    How =
        case Verdict of
            both -> standby;
            _ -> exit
        end,
    Request = {lose, Key, Birth, {OwnActor, OwnBirth}, How},
    Tell = fun() -> {told, holt_remote:call_member(Name, Member, Request, ?TELL_MS)} end,
    run(Pair, Contest, 2 * ?TELL_MS, Tell, Contests).

%% How it ends is how it answers.
-dialyzer({no_return, run/5}).
-spec run(pair(), #contest{}, pos_integer(), fun(() -> term()), contests()) -> contests().
run(Pair, Contest, LimitMs, Fun, #contests{pairs = Pairs, running = Running} = Contests) ->
    {Pid, Monitor} = spawn_monitor(?MODULE, finish, [Fun]),
    _ = erlang:send_after(LimitMs, self(), {holt_overdue, Pid}),
    Contests#contests{
        pairs = Pairs#{Pair => Contest#contest{running = Monitor}},
        running = Running#{Monitor => Pair}
    }.

%% @private
%% The reason of the exit is the answer.
-spec finish(fun(() -> term())) -> no_return().
finish(Fun) ->
    exit(Fun()).

%% @doc Handles the exit of a monitored process.
-spec down(reference(), Reason :: term(), contests()) -> contests().
down(Monitor, _Reason, #contests{asking = Asking} = Contests) when is_map_key(Monitor, Asking) ->
    ask_rivals(Contests#contests{asking = maps:remove(Monitor, Asking)});
down(Monitor, Reason, #contests{running = Running, pairs = Pairs} = Contests) ->
    case maps:take(Monitor, Running) of
        {Pair, Rest} ->
            #{Pair := Contest} = Pairs,
            Idle = Contest#contest{running = undefined},
            start_waiting(ended(Pair, Idle, Reason, Contests#contests{running = Rest}));
        error ->
            Contests
    end.

-spec ended(pair(), #contest{}, term(), contests()) -> contests().
ended(Pair, Contest, {verdict, Verdict, How}, Contests) ->
    Decided = Contest#contest{verdict = Verdict},
    ok = counters:add(Contests#contests.tally, ?CONTESTS, 1),
    follow(Pair, Decided, blame(How, Contest, keep(Pair, Decided, Contests)));
ended(Pair, Contest, {told, {ok, Done}}, Contests) when Done =:= ok; Done =:= gone ->
    settled(Pair, Contest, Contests);
ended(Pair, Contest, _NotTold, Contests) ->
    %% The next contest tells it again.
    keep(Pair, Contest, Contests).

-spec keep(pair(), #contest{}, contests()) -> contests().
keep(Pair, Contest, #contests{pairs = Pairs} = Contests) ->
    Contests#contests{pairs = Pairs#{Pair => Contest}}.

%% The other one has given way.
-spec settled(pair(), #contest{}, contests()) -> contests().
settled({_, OwnBirth, _, _} = Pair, #contest{verdict = none} = Contest, Contests) ->
    #contest{own = #{pid := Own, key := Key, value := Value}, other = #{pid := Other}} = Contest,
    #contests{name = Name} = Contests,
    case holt_nif:drop(Name, OwnBirth, conflict) of
        {ok, _, _} -> conflict({Own, Key, Value, Other}, false, keep(Pair, Contest, Contests));
        _ -> Contests
    end;
settled(Pair, Contest, Contests) ->
    keep(Pair, Contest, Contests).

-spec blame(said | term(), #contest{}, contests()) -> contests().
blame(said, _Contest, Contests) ->
    Contests;
blame(What, #contest{own = #{key := Key}}, #contests{rule = Rule} = Contests) ->
    ok = counters:add(Contests#contests.tally, ?CONTESTS_FAILED, 1),
    ok = say(
        "the conflict function ~ts failed, so the newest registration keeps the name ~ts "
        "unless its process is stopping: ~ts",
        [show(Rule), show(Key), show(What)],
        #{key => Key, conflict => Rule},
        Contests
    ),
    Contests.

%% @doc Another member tells the verdict on a process of this node.  `gone': it has lost
%% already; `not_yet': the one to which it is to give way is not seen here.
-spec lose(Key :: term(), {holt_nif:birth(), Winner, exit | standby}, contests()) ->
    ok | gone | not_yet | holt_nif:invalid()
when
    Winner :: {holt_nif:actor(), holt_nif:birth()}.
lose(Key, {Birth, {Actor, WinnerBirth} = Winner, How}, #contests{name = Name} = Contests) ->
    {Self, _} = holt_nif:version(Name),
    Claims = holt_nif:explain(Name, Key),
    Own = with_id({Self, Birth}, Claims),
    Other = with_id(Winner, Claims),
    case {holt_nif:lose(Name, Birth, Actor, WinnerBirth, How), Own} of
        {ok, _} when How =:= exit -> repeat_resolver(Key, Own ++ Other, Contests);
        {none, [#{standby := false}]} -> not_yet;
        {none, _} -> gone;
        {Answer, _} -> Answer
    end.

-spec with_id({Actor :: term(), holt_nif:birth()}, [map()] | holt_nif:invalid()) -> [map()].
with_id(_Id, {invalid, _}) ->
    [];
with_id(Id, Claims) ->
    [Claim || #{actor := Actor, birth := Birth} = Claim <- Claims, {Actor, Birth} =:= Id].

%% Without an exit signal the function has to stop the loser.  One that was written for syn does
%% that only on the loser's node.
-spec repeat_resolver(Key :: term(), Claims :: [map()], contests()) -> ok.
repeat_resolver(Key, [Loser, #{pid := Pid} = Winner], #contests{exit = none} = Contests) when
    is_tuple(Contests#contests.rule), node(Pid) =/= node()
->
    #contests{name = Name, rule = Rule} = Contests,
    holt_resolver:repeat(Rule, Name, rival(Key, Loser), rival(Key, Winner));
repeat_resolver(_Key, _Claims, _Contests) ->
    ok.

-spec rival(Key :: term(), Claim :: map()) -> holt_nif:rival().
rival(Key, Claim) ->
    (maps:with([pid, value, stamp, actor, birth, member], Claim))#{key => Key}.

%%--------------------------------------------------------------------
%% The log

-spec show(term()) -> unicode:chardata().
show(Term) ->
    holt_error:show(Term, 12).

-spec say(string(), [term()], map(), contests()) -> ok.
say(Format, Arguments, Meta, #contests{name = Name}) ->
    Text = "holt: instance ~ts: " ++ Format,
    _ =
        holt_log:may_say(Name, conflicts) andalso
            ?LOG_NOTICE(Text, [holt_log:instance(Name) | Arguments], holt_log:meta(Name, Meta)),
    ok.
