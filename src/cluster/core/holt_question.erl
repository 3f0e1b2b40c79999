%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides what to do about the lost connections of a node ({@link holt_reconnect}).
%%
%% ```
%%             lost            failed twice
%%   connected ----> dialling --------------> waiting
%%       ^              |                        |
%%       |              | decided                | decided
%%       |              v                        |
%%       '--- back --- settled <-----------------'       `back' leaves every state
%% '''
%%
%% Dials and watches run in processes of their own, so their results may come late.  Each carries
%% the number of its question.  A dial also fails if its connection comes up and is closed again,
%% but by then `back' has ended that question.
-module(holt_question).

-export([new/0, handle/4]).

-export_type([questions/0, id/0, event/0, action/0]).

%% One dial may fail only because the other end is still closing the old connection.
-define(DIALS, 2).

%% After one reset, `global' may close a restored connection again, since its reports are still on
%% their way.  But in a lasting partial netsplit it would do so for ever, as would a peer that drops
%% this node on purpose.  So dialling costs credit, which a connection earns by lasting.
-define(COST_MS, 250).
-define(CREDIT_MS_MAX, (10 * ?COST_MS)).
%% A node's credit is forgotten this long after its last event.
-define(FORGET_MS, 30000).

-record(question, {
    id :: id(),
    state :: {dialling, Left :: pos_integer()} | waiting | settled | connected,
    credit_ms :: non_neg_integer(),
    changed_ms :: integer()
}).

-opaque questions() :: {Last :: id(), #{node() => #question{}}}.
-type id() :: non_neg_integer().
%% `decided': no instance waits for the node any longer.
-type event() :: lost | back | {failed | decided, id()}.
%% `watch' leads to `decided', and `dial' may lead to `failed'.  `refuse' notifies the instances,
%% and `settle' lets the requests go on.
-type action() :: {watch | dial, id()} | refuse | settle.

-spec new() -> questions().
new() ->
    {0, #{}}.

-spec handle(node(), event(), NowMs :: integer(), questions()) -> {[action()], questions()}.
handle(Node, lost, Now, {Last, All}) ->
    Kept = maps:filter(fun(_Node, Question) -> is_needed(Question, Now) end, All),
    {Actions, Opened} = open(Last + 1, credit_ms(maps:get(Node, Kept, none), Now), Now),
    {Actions, {Last + 1, Kept#{Node => Opened}}};
handle(Node, Event, Now, {Last, All} = Questions) ->
    case is_map_key(Node, All) andalso step(Event, map_get(Node, All)) of
        {Actions, Next} -> {Actions, {Last, All#{Node := Next#question{changed_ms = Now}}}};
        _UnknownOrOutdated -> {[], Questions}
    end.

-spec is_needed(#question{}, NowMs :: integer()) -> boolean().
is_needed(#question{state = State, changed_ms = Ms}, Now) when
    State =:= settled; State =:= connected
->
    Now - Ms < ?FORGET_MS;
is_needed(_Open, _Now) ->
    true.

-spec credit_ms(#question{} | none, NowMs :: integer()) -> non_neg_integer().
credit_ms(none, _Now) ->
    ?CREDIT_MS_MAX;
credit_ms(#question{state = connected, credit_ms = Credit, changed_ms = Since}, Now) ->
    min(?CREDIT_MS_MAX, Credit + Now - Since);
credit_ms(#question{credit_ms = Credit}, _Now) ->
    Credit.

-spec open(id(), CreditMs :: non_neg_integer(), NowMs :: integer()) -> {[action()], #question{}}.
open(Id, Credit, Now) when Credit >= ?COST_MS ->
    State = {dialling, ?DIALS},
    Question = #question{id = Id, state = State, credit_ms = Credit - ?COST_MS, changed_ms = Now},
    {[{dial, Id}, {watch, Id}], Question};
open(Id, Credit, Now) ->
    {[{watch, Id}], #question{id = Id, state = waiting, credit_ms = Credit, changed_ms = Now}}.

-spec step(event(), #question{}) -> {[action()], #question{}} | outdated.
step(back, Question) ->
    {[], Question#question{state = connected}};
%% No storm of connections goes on past a refusal.
step({failed, Id}, #question{id = Id, state = {dialling, 1}} = Question) ->
    {[refuse], Question#question{state = waiting, credit_ms = ?CREDIT_MS_MAX}};
step({failed, Id}, #question{id = Id, state = {dialling, Left}} = Question) ->
    {[{dial, Id}], Question#question{state = {dialling, Left - 1}}};
step({decided, Id}, #question{id = Id, state = State} = Question) when
    State =/= connected, State =/= settled
->
    {[settle], Question#question{state = settled}};
step(_Event, _Question) ->
    outdated.
