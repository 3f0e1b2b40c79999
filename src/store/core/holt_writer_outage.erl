%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells for how long a store has answered none of a writer's loads and writes.  A refusal, or
%% a row that is locked, is an answer.
-module(holt_writer_outage).

-export([new/1, note/4, has_lasted/3]).

-export_type([outage/0]).

%% Two failures belong to one outage if the second statement began within this time of the first.
-define(GAP_MS, 1000).

-opaque outage() ::
    {answered, Ms :: integer()} | {failing, SinceMs :: integer(), LastMs :: integer()}.

-spec new(NowMs :: integer()) -> outage().
new(Now) ->
    {answered, Now}.

-spec note([holt_entity_store:result()], BeganMs :: integer(), NowMs :: integer(), outage()) ->
    outage().
note(Results, Began, Now, Outage) ->
    case {lists:any(fun is_answer/1, Results), Outage} of
        {true, _} -> {answered, Now};
        {false, {answered, Ms}} -> {failing, max(Began, Ms), Now};
        {false, {failing, Since, Last}} when Began - Last =< ?GAP_MS -> {failing, Since, Now};
        {false, _Earlier} -> {failing, Began, Now}
    end.

-spec is_answer(holt_entity_store:result()) -> boolean().
is_answer(Result) ->
    holt_store_error:cause(Result) =/= outage.

%% @doc Returns whether the outage has lasted for the time limit of a statement, and goes on.
-spec has_lasted(LimitMs :: pos_integer(), NowMs :: integer(), outage()) -> boolean().
has_lasted(Limit, Now, {failing, Since, Last}) ->
    Now - Since >= Limit andalso Now - Last =< Limit + ?GAP_MS;
has_lasted(_Limit, _Now, {answered, _Ms}) ->
    false.
