%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Looks at this node each second, logs the beginning and the end of each problem, and
%% publishes those that are open.  {@link holt_problem_ledger} decides when that is.
%%
%% A look reads a few tables that are empty on a healthy node, and calls no process but `init'.
-module(holt_problems).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

%% For any node
-export([list/0]).
-export([open/0, sort/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([finding/0]).

-define(LOOK_MS, 1000).
%% With very many failures, the next look follows after this multiple of the last one's duration.
-define(SPACING, 20).
-define(LOOK_MS_MAX, 10000).

%% A kind may be the cause of those that follow it.
-define(KINDS, [
    store_check_failed,
    store_down,
    not_hosting,
    no_quorum,
    struct_mismatch,
    handler_hung,
    child_hung,
    list_failed,
    children_down,
    overloaded,
    alarms_late,
    casts_late,
    clock_offset
]).

%% `instance' is `holt' for a problem of the whole node.  `ending' is for the last line of the log.
-type finding() :: #{
    key := tuple(),
    kind := atom(),
    subject := term(),
    instance := atom(),
    message := unicode:chardata(),
    ending := unicode:chardata(),
    after_ms := non_neg_integer(),
    since => integer(),
    crowd => term(),
    subscribers => [pid()],
    is_explained => boolean(),
    is_only_logged => true,
    metadata => logger:metadata()
}.

-record(data, {
    ledger = holt_problem_ledger:new() :: holt_problem_ledger:ledger(),
    clocks = holt_clock_offsets:new() :: holt_clock_offsets:clocks(),
    %% The stores whose failed calls are being counted.
    counted = [] :: [holt_entity_store:group()]
}).

%% @doc Returns the problems of this node.
-spec list() -> [holt_cluster:problem()].
list() ->
    [(maps:with([kind, subject, since, message], Finding))#{node => node()} || Finding <- open()].

-spec open() -> [finding()].
open() ->
    case holt_node_facts:get(?MODULE) of
        none -> [];
        Findings -> Findings
    end.

-spec sort([holt_cluster:problem()]) -> [holt_cluster:problem()].
sort(Problems) ->
    Rank = fun(Kind) -> length(lists:takewhile(fun(Other) -> Other =/= Kind end, ?KINDS)) end,
    Ranked = [{Rank(Kind), Since, One} || #{kind := Kind, since := Since} = One <- Problems],
    [Problem || {_, _, Problem} <- lists:sort(Ranked)].

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    _ = process_flag(trap_exit, true),
    _ = erlang:send_after(?LOOK_MS, self(), tick),
    {ok, #data{}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
%% Only a tick removes conditions, so each asks for one early look at most.
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(look, Data) ->
    {noreply, look(holt_conditions:all(), Data)};
handle_cast(sweep, Data) ->
    ok = holt_entity_running:sweep(),
    {noreply, Data};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info(tick, #data{clocks = Clocks} = Data) ->
    Began = holt_deadline:now_ms(),
    ok = holt_entity_running:sweep(),
    ok = holt_heap_kills:sweep(),
    ok = holt_slow_stop:look(),
    ok = holt_log:end_periods(due),
    Next = look(holt_conditions:take(), Data#data{clocks = holt_clock_offsets:announce(Clocks)}),
    PauseMs = min(?SPACING * (holt_deadline:now_ms() - Began), ?LOOK_MS_MAX),
    _ = erlang:send_after(max(?LOOK_MS, PauseMs), self(), tick),
    {noreply, Next};
handle_info(Message, Data) ->
    ok = holt_clock_offsets:handle(Message),
    {noreply, Data}.

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(_Reason, _Data) ->
    ok = holt_log:end_periods(all),
    case lists:usort([atom_to_list(Kind) || #{kind := Kind} <- open()]) of
        [] ->
            ok;
        Kinds ->
            Text = lists:join(", ", Kinds),
            ?LOG_NOTICE("holt: this node stops with open problems: ~ts", [Text], holt_log:meta())
    end.

-spec look([holt_conditions:condition()], #data{}) -> #data{}.
look(Conditions, #data{ledger = Before} = Data) ->
    UnixMs = os:system_time(millisecond),
    Findings = findings(Conditions, UnixMs),
    {Lines, Ledger} = holt_problem_ledger:step(Findings, {holt_deadline:now_ms(), UnixMs}, Before),
    Open = [One || One <- holt_problem_ledger:open(Ledger), not is_map_key(is_only_logged, One)],
    lists:foreach(fun log/1, Lines),
    ok = holt_node_facts:put(?MODULE, Open),
    forget_calls(Conditions, Open, Data#data{ledger = Ledger}).

-spec findings([holt_conditions:condition()], UnixMs :: integer()) -> [finding()].
findings(Conditions, Now) ->
    Finders = [
        fun() -> holt_store_problems:find(Conditions) end,
        fun() -> holt_child_problems:find(Conditions) end,
        fun() -> holt_child_problems:hung(Now) end,
        fun() -> holt_entity_problems:find(Conditions, Now) end,
        fun() -> holt_task_problems:find(Now) end,
        fun holt_clock_offsets:find/0
    ],
    lists:flatmap(fun(Find) -> find(Find, Now) end, Finders).

%% A message is made from the terms of users and drivers.  A crash at each look would stop holt.
-spec find(fun(() -> [finding()]), UnixMs :: integer()) -> [finding()].
find(Find, Now) ->
    try
        [
            maps:merge(#{since => Now}, Finding#{message := holt_problem_text:binary(Message)})
         || #{message := Message} = Finding <- Find()
        ]
    catch
        Class:Reason:Stack ->
            Text = holt_syntax:exception(Class, Reason, Stack),
            ?LOG_ERROR("holt: cannot describe a problem: ~ts", [Text], holt_log:meta()),
            []
    end.

%% The calls that only a peer's outage has failed must not count for a later one of this node.
-spec forget_calls([holt_conditions:condition()], Open :: [finding()], #data{}) -> #data{}.
forget_calls(Conditions, Open, #data{counted = Before} = Data) ->
    Counted = lists:usort(
        [Group || {{failed_calls, Group}, _} <- Conditions] ++
            [Group || #{key := {store_down, Group}} <- Open]
    ),
    lists:foreach(fun holt_store_status:take_calls/1, Before -- Counted),
    Data#data{counted = Counted}.

-spec log(holt_problem_ledger:line()) -> ok.
log({began, #{kind := Kind, message := Message} = Finding}) ->
    ?LOG(level(Kind), "holt: ~ts", [Message], metadata(Finding));
log({ended, #{key := Key, ending := Ending} = Finding, Ms}) ->
    Parts = [Ending, holt_problem_text:duration(Ms), damage(Key)],
    case holt_store_problems:has_recovered(Finding) of
        true -> ?LOG_NOTICE("holt: ~ts, after ~ts~ts", Parts, metadata(Finding));
        false -> ok
    end.

-spec level(Kind :: atom()) -> logger:level().
level(Kind) when Kind =:= store_down; Kind =:= store_check_failed -> error;
level(_Kind) -> warning.

-spec damage(Key :: tuple()) -> unicode:chardata().
damage({store_down, Group}) ->
    ["; failed calls from this node: ", integer_to_list(holt_store_status:take_calls(Group))];
damage(_Key) ->
    "".

-spec metadata(holt_problem_ledger:finding()) -> logger:metadata().
metadata(#{is_only_logged := true, instance := Instance, metadata := Metadata}) ->
    holt_log:meta(Instance, Metadata);
metadata(#{kind := Kind, instance := Instance} = Finding) ->
    holt_log:meta(Instance, (maps:get(metadata, Finding, #{}))#{problem => Kind}).
