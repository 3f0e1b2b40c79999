%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how one queue of {@link holt_outbox} goes through another node's outbox, its
%% <em>heir</em>, while the senders still run.  {@link holt_cast_forwarder} talks to the heir.
%%
%% ```
%%   recalling   our courier has to end first
%%   sending     casts are on their way, so what the heir says about its queue means nothing
%%   passed      the heir has them, and gets the later ones too, until it has none left
%%   local       the heir has returned them, or never got any, and our couriers deliver them
%% '''
%%
%% The passed casts are released only at the end, so their senders' calls wait for them.  They are
%% never sent again: the heir delivers them under tickets of its own, so an entity would not
%% recognise a repeat.  If the heir goes without returning them, they are logged.
-module(holt_cast_diversion).

-export([in/2, inherit/3, next/4, step/3, is_paused/1, question/1, route/1, stop/2]).

-export_type([diversion/0, queue/0, route/0, question/0, answer/0, event/0, effect/0]).

-include("holt_outbox.hrl").

-record(diversion, {
    phase = recalling :: recalling | sending | passed | local,
    route :: route(),
    %% The casts that have come since the last ones were passed.  Both lists have the latest first.
    waiting = [] :: [#cast{}],
    passed = [] :: [#cast{}]
}).

-type diversion() :: #diversion{} | none.
-type queue() :: {holt_cast_delivery:delivery(), diversion()}.
%% All casts have one sender at the heir, which keeps them in order.
-type route() :: {Heir :: pid(), Sender :: pid()}.
%% The number of the last passed cast tells a late answer from a current one.
-type question() :: {route(), Last :: [non_neg_integer()]}.
%% `sent': the request with the casts has ended.  `moved': another outbox has casts of a gone heir.
-type answer() :: clear | behind | sent | gone | {moved, pid()}.
-type event() :: {divert, route()} | {question(), answer()} | drained.
-type effect() ::
    recall | interrupt | {send, question(), [#cast{}, ...]} | {release | unknown, [#cast{}]}.

-spec in(#cast{}, queue()) -> queue().
in(Cast, {Delivery, none}) ->
    {holt_cast_delivery:in(Cast, Delivery), none};
in(Cast, {Delivery, #diversion{waiting = Waiting} = Diversion}) ->
    {Delivery, Diversion#diversion{waiting = [Cast | Waiting]}}.

%% @doc Adds the casts of a stopping node.  The heir's include ours, and go before the waiting ones.
-spec inherit([#cast{}], From :: node(), queue()) -> queue().
inherit(Casts, From, {Delivery, #diversion{phase = Phase, route = {Heir, _}} = Diversion}) when
    node(Heir) =:= From, (Phase =:= sending orelse Phase =:= passed)
->
    {lists:foldl(fun holt_cast_delivery:in/2, Delivery, Casts), Diversion#diversion{phase = local}};
inherit(Casts, _From, Queue) ->
    lists:foldl(fun in/2, Queue, Casts).

%% @doc Does what {@link holt_cast_delivery:next/4} does, unless the queue is paused.  `drained' is
%% an event for {@link step/3}.
-spec next(holt_cast_ticket:series(), NowMs :: integer(), UnixMs :: integer(), queue()) ->
    {Next, holt_cast_delivery:delivery()}
when
    Next :: Send | {wait, Ms :: pos_integer()} | busy | empty | drained,
    Send :: {send, [term(), ...], holt_cast_delivery:attempt()}.
next(Series, Now, UnixMs, {Delivery, none}) ->
    holt_cast_delivery:next(Series, Now, UnixMs, Delivery);
next(Series, Now, UnixMs, {Delivery, #diversion{phase = local}}) ->
    case holt_cast_delivery:next(Series, Now, UnixMs, Delivery) of
        {empty, Empty} -> {drained, Empty};
        Next -> Next
    end;
next(_Series, _Now, _UnixMs, {Delivery, _Paused}) ->
    {busy, Delivery}.

%% @doc Returns whether the queue must get no courier.
-spec is_paused(diversion()) -> boolean().
is_paused(Diversion) ->
    route(Diversion) =/= none.

-spec route(diversion()) -> route() | none.
route(#diversion{phase = Phase, route = Route}) when Phase =/= local -> Route;
route(_NoneOrLocal) -> none.

%% @doc Returns what to ask the heir now.
-spec question(diversion()) -> question() | none.
question(#diversion{phase = Phase} = Diversion) when Phase =:= recalling; Phase =:= passed ->
    current(Diversion);
question(_Diversion) ->
    none.

-spec current(#diversion{}) -> question().
current(#diversion{route = Route, passed = Passed}) ->
    {Route, [Number || #cast{number = Number} <- lists:sublist(Passed, 1)]}.

%% @doc Takes an event.  `drained' says that our couriers have nothing left to deliver.
-spec step(event(), NowMs :: integer(), queue()) -> {[effect()], queue()}.
step({divert, Route}, _Now, {Delivery, none}) ->
    {[recall], {Delivery, #diversion{route = Route}}};
step({divert, Route}, _Now, {Delivery, #diversion{phase = local} = Diversion}) ->
    {[recall], {Delivery, Diversion#diversion{phase = recalling, route = Route}}};
step(drained, _Now, {_, #diversion{phase = local}} = Queue) ->
    resume([], Queue);
step({Question, Answer}, Now, {_, #diversion{phase = Phase} = Diversion} = Queue) ->
    case current(Diversion) of
        Question -> answered(Phase, Answer, Now, Queue);
        _Another -> {[], Queue}
    end;
step(_Late, _Now, Queue) ->
    {[], Queue}.

-spec answered(Phase :: atom(), answer(), NowMs :: integer(), queue()) -> {[effect()], queue()}.
answered(recalling, Answer, Now, {Delivery, _} = Queue) when Answer =:= clear; Answer =:= behind ->
    case holt_cast_delivery:has_courier(Delivery) of
        true -> {[interrupt], Queue};
        false -> send(Now, Queue)
    end;
answered(recalling, Gone, _Now, {Delivery, Diversion}) when Gone =/= sent ->
    {[], {Delivery, Diversion#diversion{phase = local}}};
answered(sending, sent, _Now, {Delivery, Diversion}) ->
    {[], {Delivery, Diversion#diversion{phase = passed}}};
answered(passed, behind, Now, {_, #diversion{waiting = [_ | _]}} = Queue) ->
    send(Now, Queue);
answered(passed, clear, _Now, Queue) ->
    resume([], Queue);
answered(passed, gone, _Now, {_, #diversion{passed = Passed}} = Queue) ->
    resume([{unknown, Passed}], Queue);
%% The heir may have been killed when it had passed on only some of them.
answered(passed, {moved, Next}, _Now, {Delivery, #diversion{route = {Heir, _}} = Diversion}) ->
    Following = Diversion#diversion{route = {Next, Heir}},
    {[{unknown, Diversion#diversion.passed}], {Delivery, Following}};
answered(_Phase, _Answer, _Now, Queue) ->
    {[], Queue}.

-spec send(NowMs :: integer(), queue()) -> {[effect()], queue()}.
send(Now, {Delivery, #diversion{waiting = Waiting, passed = Earlier} = Diversion} = Queue) ->
    case unsent(Queue) of
        %% The courier has delivered all casts before it saw the recall.
        [] ->
            resume([], Queue);
        Casts ->
            Passed = Waiting ++ lists:reverse(holt_cast_delivery:to_list(Delivery), Earlier),
            Next = Diversion#diversion{phase = sending, waiting = [], passed = Passed},
            {[{send, current(Next), Casts}], {holt_cast_delivery:emptied(Now, Delivery), Next}}
    end.

-spec resume([effect()], queue()) -> {[effect()], queue()}.
resume(Effects, {Delivery, #diversion{waiting = Waiting, passed = Passed}}) ->
    Resumed = lists:foldr(fun in/2, {Delivery, none}, Waiting),
    {Effects ++ [{release, lists:reverse(Passed)}], Resumed}.

-spec unsent(queue()) -> [#cast{}].
unsent({Delivery, none}) ->
    holt_cast_delivery:take_all(Delivery);
unsent({Delivery, #diversion{waiting = Waiting}}) ->
    holt_cast_delivery:take_all(Delivery) ++ lists:reverse(Waiting).

%% @doc Returns the casts that a stopping outbox has to pass on, and those that it has to log.
-spec stop(IsHeirLinked :: boolean(), queue()) -> {Unsent :: [#cast{}], Unknown :: [#cast{}]}.
stop(IsHeirLinked, {_, #diversion{phase = Phase, passed = Passed}} = Queue) when
    Phase =:= sending; Phase =:= passed, not IsHeirLinked
->
    {unsent(Queue), Passed};
stop(_IsHeirLinked, Queue) ->
    {unsent(Queue), []}.
