%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Searches a table for due rows, on behalf of all entity types on this node that use it.
%%
%% Polls of the same interval fall on the same moments, and the searches that are ready share one
%% statement.  One statement runs at a time, in a place of the store's {@link holt_writer}.  Each
%% caller waits for its result, so the queue holds at most two searches per type.
%%
%% An idle type would wake for each empty page, so the poller repeats such a search by itself.
-module(holt_poller).

-behaviour(gen_server).

-export([ask/3, page_size/0, read/2, tick/3]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([page/0, time/0]).

-define(PAGE, 500).
%% The size of the largest statement.
-define(SEARCHES_MAX, 128).
-define(NO_POLLER_MS, 100).
%% The caller has some upkeep of its own to do.
-define(REPEATS_MAX, 9).

%% As soon as possible, or at the first poll of this interval after a monotonic time.  With
%% `until_found' also at the next few polls, while the page is empty.
-type time() :: at_once | {once | until_found, Since :: integer(), IntervalMs :: pos_integer()}.
%% The rows that were due at `now_ms' of the system clock.  That was `began' on the monotonic one.
-type page() :: #{
    began := integer(),
    now_ms := integer(),
    result := {ok, [holt_store:alarm()]} | {error, term()}
}.

-record(search, {
    at :: holt_deadline:deadline(),
    from :: gen_server:from(),
    store :: holt_entity_store:store(),
    start :: holt_store:alarm(),
    time :: time(),
    repeats = 0 :: non_neg_integer()
}).

-record(data, {
    started :: integer(),
    %% The earliest first.
    searches = [] :: [#search{}]
}).

%% @doc Returns the due rows that follow `After'.  An entity type outlives a stop of the holt
%% application, and with it of the poller.
-spec ask(holt_entity_store:store(), After :: holt_store:alarm(), time()) -> page().
ask(Store, After, When) ->
    try
        Poller = holt_writer_sup:find(?MODULE, holt_entity_store:poller(Store)),
        gen_server:call(Poller, {Store, After, When}, infinity)
    catch
        exit:_ ->
            ok = timer:sleep(?NO_POLLER_MS),
            Now = os:system_time(millisecond),
            #{began => holt_deadline:new(0), now_ms => Now, result => {error, holt_not_running}}
    end.

%% @doc Returns the length of a page that another may follow.
-spec page_size() -> pos_integer().
page_size() ->
    ?PAGE.

%% @doc Runs a read in the background, within the bound of the store's writer.
-spec read(holt_entity_store:store(), holt_entity_store:read()) -> {ok, term()} | {error, term()}.
read(Store, Read) ->
    try holt_writer_sup:find(Store) of
        Writer -> holt_writer:read(Writer, Store, Read)
    catch
        exit:_ -> {error, holt_not_running}
    end.

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    {ok, #data{started = holt_deadline:new(0)}}.

%% @private
-spec handle_call(tuple(), gen_server:from(), #data{}) -> {noreply, #data{}, timeout()}.
handle_call({Store, After, When}, From, #data{searches = Searches} = Data) ->
    Search = #search{at = time(When, Data), from = From, store = Store, start = After, time = When},
    wait(Data#data{searches = lists:keymerge(#search.at, Searches, [Search])}).

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}, timeout()}.
handle_cast(_Message, Data) ->
    wait(Data).

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}, timeout()}.
handle_info(timeout, #data{searches = Searches} = Data) ->
    Now = holt_deadline:new(0),
    {Ready, Later} = lists:splitwith(fun(#search{at = At}) -> At =< Now end, Searches),
    Left = serve(lists:filter(fun is_awaited/1, Ready), Now, Data),
    wait(Data#data{searches = lists:keysort(#search.at, Left ++ Later)});
handle_info(_Message, Data) ->
    wait(Data).

-spec time(time(), #data{}) -> integer().
time(at_once, _Data) ->
    holt_deadline:new(0);
time({_How, Since, IntervalMs}, #data{started = Started}) ->
    tick(Started, Since, IntervalMs).

%% @doc Returns the first time after `Since' at which a whole number of intervals has passed.
-spec tick(Started :: integer(), Since :: integer(), IntervalMs :: pos_integer()) -> integer().
tick(Started, Since, IntervalMs) ->
    Started + (max(0, Since - Started) div IntervalMs + 1) * IntervalMs.

%% The timeout comes only when the mailbox is empty, so a statement takes every ready search.
-spec wait(#data{}) -> {noreply, #data{}, timeout()}.
wait(#data{searches = []} = Data) -> {noreply, Data, infinity};
wait(#data{searches = [#search{at = At} | _]} = Data) -> {noreply, Data, holt_deadline:left(At)}.

%% The pool of a type that has stopped may be gone too.
-spec is_awaited(#search{}) -> boolean().
is_awaited(#search{from = {Pid, _}}) ->
    is_process_alive(Pid).

%% Returns the searches that have not fitted into the statement, and those that are to be repeated.
-spec serve([#search{}], Began :: integer(), #data{}) -> [#search{}].
serve([], _Began, _Data) ->
    [];
serve([First | _] = Ready, Began, Data) ->
    {Served, Others} = lists:split(min(length(Ready), searches_max(First)), Ready),
    Now = os:system_time(millisecond),
    Pages = [{Store, After} || #search{store = Store, start = After} <- Served],
    Patient = holt_entity_store:most_patient([Store || {Store, _After} <- Pages]),
    Results =
        case read(Patient, {due, Pages, Now, ?PAGE}) of
            {ok, Answers} -> [{ok, Answer} || Answer <- Answers];
            {error, Reason} -> [{error, Reason} || _ <- Served]
        end,
    Answer = fun({Search, Result}) ->
        answer(Search, #{began => Began, now_ms => Now, result => Result}, Data)
    end,
    Others ++ lists:flatmap(Answer, lists:zip(Served, Results)).

-spec answer(#search{}, page(), #data{}) -> Repeated :: [#search{}].
answer(#search{time = {until_found, _, Ms}} = Search, #{result := {ok, []}} = Page, Data) when
    Search#search.repeats < ?REPEATS_MAX
->
    At = tick(Data#data.started, map_get(began, Page), Ms),
    [Search#search{at = At, repeats = Search#search.repeats + 1}];
answer(#search{from = From}, Page, _Data) ->
    ok = gen_server:reply(From, Page),
    [].

-spec searches_max(#search{}) -> pos_integer().
searches_max(#search{store = Store}) ->
    case holt_entity_store:has(shared_due, Store) of
        true -> ?SEARCHES_MAX;
        false -> 1
    end.
