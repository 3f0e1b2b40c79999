%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Has all nodes record the followers of the children that this node stops; see
%% {@link holt_ties}.  There is one server per node.
%%
%% A keeper waits for the search just before it stops its child.  One search serves all keepers that
%% have asked meanwhile, and involves only the nodes that have followers.  A child can gain
%% followers while it terminates, so the search is repeated until the child has exited.
%%
%% Thousands of children may share their followers.  So those are looked at once in a
%% <em>round</em>, which lasts much longer than the searches in it.
%%
%% A node that does not answer cannot record its followers before the exits reach them.  It is
%% notified of the stop instead, and then takes any `shutdown' for one that was passed on.
-module(holt_followers).

-behaviour(gen_server).

-export([mark/1, mark_and_wait/1, search_once/1, watch/1, unwatch/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% A node that does not answer for so long is not waited for until it does.
-define(ANSWER_MS, 2000).
%% The pause between two searches of the watched processes, and the length of a round.  Each is so
%% many times a search's own time, within limits.  A round ends well before its ties expire.
-define(PAUSE, {4, 20, 500}).
-define(ROUND, {10, 100, 3000}).

-type request() :: {[holt_ties:change()], {Keeper :: pid(), reference()} | none}.

-record(round, {
    id = make_ref() :: reference(),
    began = holt_deadline:now_ms() :: integer(),
    longest_ms = 0 :: non_neg_integer()
}).

-record(data, {
    watched = #{} :: #{{pid(), Asker :: pid()} => []},
    %% The requests for the next search.
    asked = [] :: [request()],
    will_repeat = false :: boolean(),
    round = #round{} :: #round{},
    %% The nodes that have not answered, with the monitors of the processes that wait for them.
    silent = #{} :: #{node() => reference()}
}).

%% @doc Records the followers of these processes, now and until they exit.  The caller gets
%% `{Ref, marked}' after the first search, unless the server crashes.
-spec mark([pid()]) -> reference().
mark(Pids) ->
    Ref = make_ref(),
    _ =
        case whereis(?MODULE) of
            undefined -> self() ! {Ref, marked};
            Server -> Server ! {mark, {Pids, self(), Ref}}
        end,
    Ref.

-spec mark_and_wait([pid()]) -> ok.
mark_and_wait(Pids) ->
    Ref = mark(Pids),
    receive
        {Ref, marked} -> ok
    after 2 * ?ANSWER_MS -> ok
    end.

%% @doc Includes a source or a tie in the next search alone.
-spec search_once(holt_ties:change()) -> ok.
search_once(Change) ->
    gen_server:cast(?MODULE, {search_once, Change}).

%% @doc Includes these processes in the repeated search.
-spec watch([pid()]) -> ok.
watch(Pids) ->
    gen_server:cast(?MODULE, {watch, Pids, self()}).

%% @doc Takes back the caller's own request for a process.
-spec unwatch(pid()) -> ok.
unwatch(Pid) ->
    gen_server:cast(?MODULE, {unwatch, Pid, self()}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    {ok, #data{}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({search_once, Change}, Data) ->
    {noreply, ask({[Change], none}, Data)};
handle_cast({watch, Pids, Asker}, Data) ->
    {noreply, add(Pids, Asker, Data)};
handle_cast({unwatch, Pid, Asker}, #data{watched = Watched} = Data) ->
    {noreply, Data#data{watched = maps:remove({Pid, Asker}, Watched)}};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({mark, {Pids, Asker, Ref}}, Data) ->
    {noreply, add(Pids, Asker, ask({sources(Pids), {Asker, Ref}}, Data))};
handle_info(search, #data{asked = Asked} = Data) ->
    {_Ms, Searched} = search([Change || {Changes, _} <- Asked, Change <- Changes], Data),
    _ = [Keeper ! {Ref, marked} || {_, {Keeper, Ref}} <- Asked],
    {noreply, Searched#data{asked = []}};
handle_info(repeat, #data{watched = Watched} = Data) ->
    IsAlive = fun({Pid, _Asker}, []) -> node(Pid) =:= node() andalso is_process_alive(Pid) end,
    Alive = maps:filter(IsAlive, Watched),
    Sources = sources(lists:usort([Pid || {Pid, _Asker} <- maps:keys(Alive)])),
    {Ms, Searched} = search(Sources, Data#data{watched = Alive}),
    {noreply, repeat_after(scale(Ms, ?PAUSE), Searched#data{will_repeat = false})};
handle_info({{answered, Node}, _Monitor, process, _, _}, #data{silent = Silent} = Data) ->
    {noreply, Data#data{silent = maps:remove(Node, Silent)}};
handle_info(_Message, Data) ->
    {noreply, Data}.

-spec sources([pid()]) -> [holt_ties:change()].
sources(Pids) ->
    [{source, Pid} || Pid <- Pids].

-spec ask(request(), #data{}) -> #data{}.
ask(Request, #data{asked = Asked} = Data) ->
    _ = [self() ! search || Asked =:= []],
    Data#data{asked = [Request | Asked]}.

-spec add([pid()], Asker :: pid(), #data{}) -> #data{}.
add(Pids, Asker, #data{watched = Watched} = Data) ->
    New = maps:from_keys([{Pid, Asker} || Pid <- Pids], []),
    repeat_after(scale(0, ?PAUSE), Data#data{watched = maps:merge(Watched, New)}).

-spec repeat_after(Ms :: pos_integer(), #data{}) -> #data{}.
repeat_after(Ms, #data{will_repeat = false, watched = Watched} = Data) when Watched =/= #{} ->
    _ = erlang:send_after(Ms, self(), repeat),
    Data#data{will_repeat = true};
repeat_after(_Ms, Data) ->
    Data.

-spec scale(Ms :: non_neg_integer(), {Factor, Min, Max}) -> pos_integer() when
    Factor :: pos_integer(), Min :: pos_integer(), Max :: pos_integer().
scale(Ms, {Factor, Min, Max}) ->
    min(max(Factor * Ms, Min), Max).

%% Also returns the time that it took.
-spec search([holt_ties:change()], #data{}) -> {Ms :: non_neg_integer(), #data{}}.
search([], Data) ->
    {0, Data};
search(Changes, #data{round = Last} = Data) ->
    Began = holt_deadline:now_ms(),
    Round =
        case Began - Last#round.began < scale(Last#round.longest_ms, ?ROUND) of
            true -> Last;
            false -> #round{}
        end,
    Searched = spread(Changes, Data#data{round = Round}),
    Ms = holt_deadline:now_ms() - Began,
    {Ms, Searched#data{round = Round#round{longest_ms = max(Ms, Round#round.longest_ms)}}}.

%% A node without a gate has no children, and cannot search.
-spec spread([holt_ties:change()], #data{}) -> #data{}.
spread([], Data) ->
    Data;
spread(Changes, #data{round = #round{id = Round}, silent = Silent} = Data) ->
    Remote = holt_ties:search(Changes, Round),
    ByNode = maps:groups_from_list(fun(Change) -> node(element(2, Change)) end, Remote),
    Nodes = lists:filter(fun holt_gate:has_gate/1, maps:keys(ByNode)),
    {Skipped, Asked} = lists:partition(fun(Node) -> is_map_key(Node, Silent) end, Nodes),
    Calls = [{Node, holt_ties, search, [map_get(Node, ByNode), Round]} || Node <- Asked],
    Answers = lists:zip(Asked, holt_remote:multicall(Calls, ?ANSWER_MS)),
    Failed = [Node || {Node, {error, _}} <- Answers],
    lists:foreach(fun holt_gate:announce_stop_to/1, Skipped ++ Failed),
    Late = maps:from_list([{Node, await(Node)} || {Node, {error, timeout}} <- Answers]),
    Further = [Change || {_, {ok, Its}} <- Answers, Change <- Its],
    spread(Further, Data#data{silent = maps:merge(Silent, Late)}).

%% The process exits when the node answers, or counts as silent anyway, or is lost.
-spec await(node()) -> reference().
await(Node) ->
    Ask = fun() -> holt_remote:multicall([Node], erlang, node, [], holt_marks:lifetime_ms()) end,
    {_Pid, Monitor} = spawn_opt(Ask, [{monitor, [{tag, {answered, Node}}]}]),
    Monitor.
