%% SPDX-License-Identifier: Apache-2.0
%% @doc Sees children be born and die, on whatever nodes, and keeps a record of that: {@link
%% holt_lives:event/0}. It asks holt nothing.
%%
%% ```
%%   child ---- I am about to begin ----> witness ---- do you live? ----> others of its id
%%         <--- go on -------------------   | monitor
%% '''
%%
%% A child waits for the answer, so two that are seen at once do live at once.
-module(holt_witness).

-behaviour(gen_server).

-export([start/0, born/2, note/2, find/2, seen/1, events/1, forget/1]).
%% gen_server callbacks
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(data, {
    %% Those that have not been heard to be dead.
    pids = #{} :: #{Id :: term() => [pid()]},
    ids = #{} :: #{pid() => Id :: term()},
    events = [] :: [holt_lives:event()]
}).

%% @doc Start somebody to whom children on all nodes say that they begin.
-spec start() -> pid().
start() ->
    {ok, Pid} = gen_server:start(?MODULE, [], []),
    Pid.

%% @doc The calling process is a child, and about to begin.
-spec born(Witness :: pid(), Id :: term()) -> ok.
born(Witness, Id) ->
    ok = note(Witness, {begins, holt_record:now_ns(), Id, self()}),
    gen_server:call(Witness, {born, Id, self()}, infinity).

%% @doc Something that somebody else knows.
-spec note(Witness :: pid(), holt_lives:event()) -> ok.
note(Witness, Event) ->
    gen_server:cast(Witness, {note, Event}).

%% @doc A process of this id, the last one of several.
-spec find(Witness :: pid(), Id :: term()) -> pid() | none.
find(Witness, Id) ->
    gen_server:call(Witness, {find, Id}, infinity).

%% @doc Returns the number of starts. A start beside a living copy of the child is a violation.
-spec seen(Witness :: pid()) -> {Births :: non_neg_integer(), Doubles :: []}.
seen(Witness) ->
    Births = [Event || {born, _, _, _, _} = Event <- events(Witness)],
    case [{Id, Other, Pid} || {born, _, Id, Pid, All} <- Births, Other <- All] of
        [] -> {length(Births), []};
        Doubles -> holt_ct_watch:violation({doubled, Doubles})
    end.

%% @doc All events, or all since they were forgotten, the first one first.
-spec events(Witness :: pid()) -> [holt_lives:event()].
events(Witness) ->
    gen_server:call(Witness, events, infinity).

%% @doc Begin a new record. Who lives is remembered.
-spec forget(Witness :: pid()) -> ok.
forget(Witness) ->
    gen_server:call(Witness, forget, infinity).

%%--------------------------------------------------------------------
%% gen_server callbacks

%% @private
init([]) ->
    {ok, #data{}}.

%% @private
handle_call({born, Id, Pid}, _From, #data{pids = Pids, ids = Ids} = Data) ->
    _ = monitor(process, Pid),
    Known = maps:get(Id, Pids, []),
    Event = {born, holt_record:now_ns(), Id, Pid, [Other || Other <- Known, is_alive(Other)]},
    Next = Data#data{pids = Pids#{Id => [Pid | Known]}, ids = Ids#{Pid => Id}},
    {reply, ok, add(Event, Next)};
handle_call({find, Id}, _From, #data{pids = Pids} = Data) ->
    {reply, hd(maps:get(Id, Pids, []) ++ [none]), Data};
handle_call(events, _From, #data{events = Events} = Data) ->
    {reply, lists:reverse(Events), Data};
handle_call(forget, _From, Data) ->
    {reply, ok, Data#data{events = []}}.

%% @private
handle_cast({note, Event}, Data) ->
    {noreply, add(Event, Data)}.

%% @private
handle_info({'DOWN', _, process, Pid, Reason}, #data{pids = Pids, ids = Ids} = Data) ->
    {Id, Others} = maps:take(Pid, Ids),
    Left =
        case lists:delete(Pid, maps:get(Id, Pids)) of
            [] -> maps:remove(Id, Pids);
            Some -> Pids#{Id := Some}
        end,
    Event = {died, holt_record:now_ns(), Id, Pid, Reason},
    {noreply, add(Event, Data#data{pids = Left, ids = Others})}.

add(Event, #data{events = Events} = Data) ->
    Data#data{events = [Event | Events]}.

%% Its node may be gone, or be another one under the same name.
is_alive(Pid) ->
    try
        erpc:call(node(Pid), erlang, is_process_alive, [Pid])
    catch
        error:_ -> false
    end.
