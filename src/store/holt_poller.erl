%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Searches a table for due rows, on behalf of all entity types on this node that use it.
%%
%% Polls of the same interval fall on the same moments, and the searches that are ready share one
%% statement.  One statement runs at a time, in a place of the store's {@link holt_writer}.  Each
%% caller waits for its result, so the queue holds at most two searches per type.
-module(holt_poller).

-behaviour(gen_server).

-export([poll/4, page/2, is_full/1, read/2]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([page/0]).

-define(PAGE, 500).
%% The size of the largest statement.
-define(SEARCHES_MAX, 128).

%% The rows that were due at `now_ms' of the system clock, which was `began' on the monotonic one.
-type page() :: #{
    began := integer(),
    now_ms := integer(),
    result := {ok, [holt_store:alarm()]} | {error, term()}
}.

-record(search, {
    at :: holt_deadline:deadline(),
    from :: gen_server:from(),
    store :: holt_entity_store:store(),
    previous :: holt_store:alarm()
}).

-record(data, {
    started :: integer(),
    %% The earliest first.
    searches = [] :: [#search{}]
}).

%% @doc Waits for the first poll of this interval after the monotonic time `Since'.
-spec poll(holt_entity_store:store(), holt_store:alarm(), Since :: integer(), pos_integer()) ->
    page().
poll(Store, After, Since, IntervalMs) ->
    gen_server:call(holt_writer_sup:poller(Store), {Store, After, {Since, IntervalMs}}, infinity).

%% @doc Reads a further page as soon as possible.
-spec page(holt_entity_store:store(), After :: holt_store:alarm()) -> page().
page(Store, After) ->
    gen_server:call(holt_writer_sup:poller(Store), {Store, After, at_once}, infinity).

%% @doc Returns whether another page may follow these rows.
-spec is_full([holt_store:alarm()]) -> boolean().
is_full(Alarms) ->
    length(Alarms) >= ?PAGE.

%% @doc Runs a read in the background, within the bound of the store's writer.
-spec read(holt_entity_store:store(), holt_entity_store:read()) -> {ok, list()} | {error, term()}.
read(Store, Read) ->
    holt_writer:read(holt_writer_sup:find(Store), Store, Read).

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
    Search = #search{at = time(When, Data), from = From, store = Store, previous = After},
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
    wait(Data#data{searches = serve(lists:filter(fun is_awaited/1, Ready), Now) ++ Later});
handle_info(_Message, Data) ->
    wait(Data).

-spec time(at_once | {Since :: integer(), IntervalMs :: pos_integer()}, #data{}) -> integer().
time(at_once, _Data) ->
    holt_deadline:new(0);
time({Since, IntervalMs}, #data{started = Started}) ->
    Started + (max(0, Since - Started) div IntervalMs + 1) * IntervalMs.

%% The timeout comes only when the mailbox is empty, so a statement takes every ready search.
-spec wait(#data{}) -> {noreply, #data{}, timeout()}.
wait(#data{searches = []} = Data) -> {noreply, Data, infinity};
wait(#data{searches = [#search{at = At} | _]} = Data) -> {noreply, Data, holt_deadline:left(At)}.

%% The pool of a type that has stopped may be gone too.
-spec is_awaited(#search{}) -> boolean().
is_awaited(#search{from = {Pid, _}}) ->
    is_process_alive(Pid).

%% Returns the searches that have not fitted into the statement.
-spec serve([#search{}], Began :: integer()) -> [#search{}].
serve([], _Began) ->
    [];
serve([First | _] = Ready, Began) ->
    {Served, Others} = lists:split(min(length(Ready), searches_max(First)), Ready),
    Now = os:system_time(millisecond),
    Searches = [{Store, After} || #search{store = Store, previous = After} <- Served],
    Results =
        case read(most_patient(Served), {due, Searches, Now, ?PAGE}) of
            {ok, Pages} -> [{ok, Alarms} || Alarms <- Pages];
            {error, Reason} -> [{error, Reason} || _ <- Served]
        end,
    Reply = fun({#search{from = From}, Result}) ->
        gen_server:reply(From, #{began => Began, now_ms => Now, result => Result})
    end,
    lists:foreach(Reply, lists:zip(Served, Results)),
    Others.

-spec searches_max(#search{}) -> pos_integer().
searches_max(#search{store = Store}) ->
    case holt_entity_store:is_postgres(Store) of
        true -> ?SEARCHES_MAX;
        false -> 1
    end.

%% The short `store_ms' of one type must not fail the searches of the others.
-spec most_patient([#search{}, ...]) -> holt_entity_store:store().
most_patient(Searches) ->
    Limits = [{holt_entity_store:timeout(Store), Store} || #search{store = Store} <- Searches],
    element(2, lists:last(lists:keysort(1, Limits))).
