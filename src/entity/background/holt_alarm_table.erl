%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the {@link holt_alarm_memory} that the pollers of an entity type share on this node.
%% Each of them and of their workers waits for its reply, which bounds the mailbox.
-module(holt_alarm_table).

-behaviour(gen_server).

-export([start_link/1, found/3, skip/2, swept/2, claim/3, answered/3]).
-export([init/1, handle_call/3, handle_cast/2]).

%% Frees the heap that a backlog has left.
-define(HIBERNATE_MS, 5000).

-type config() :: holt_entity_config:config().
-type row() :: holt_store:alarm().
-type data() :: {config(), holt_alarm_memory:memory(), holt_oldest:head()}.

-spec start_link(config()) -> gen_server:start_ret().
start_link(#{alarms := Name} = Config) ->
    gen_server:start_link({local, Name}, ?MODULE, Config, [{hibernate_after, ?HIBERNATE_MS}]).

-spec found(config(), holt_alarm_memory:range(), [row()]) -> [row()].
found(Config, Range, Rows) ->
    call(Config, {found, Range, Rows}).

-spec skip(config(), Last :: row()) -> {After :: row(), [row()]}.
skip(Config, Last) ->
    call(Config, {skip, Last}).

-spec swept(config(), Began :: integer()) -> ok.
swept(Config, Began) ->
    call(Config, {swept, Began}).

-spec claim(config(), row(), ReadAt :: integer()) -> wake | tend | none.
claim(Config, Row, ReadAt) ->
    call(Config, {claim, Row, ReadAt}).

-spec answered(config(), row(), holt_alarm_memory:result()) -> holt_alarm_memory:report().
answered(Config, Row, Result) ->
    call(Config, {answered, Row, Result}).

-spec call(config(), Request :: tuple()) -> term().
call(#{alarms := Name}, Request) ->
    gen_server:call(Name, Request, infinity).

%% @private
-spec init(config()) -> {ok, data()}.
init(#{poll_ms := PollMs} = Config) ->
    {ok, {Config, holt_alarm_memory:new(PollMs, holt_poller:page_size()), none}}.

%% @private
-spec handle_call(tuple(), gen_server:from(), data()) -> {reply, term(), data()}.
handle_call(Request, _From, {Config, Memory, Head}) ->
    {Reply, Next} = decide(Request, Config, Memory),
    {reply, Reply, {Config, Next, holt_oldest:replace(Head, head(Config, Next))}}.

-spec head(config(), holt_alarm_memory:memory()) -> holt_oldest:head().
head(#{name := Type}, Memory) ->
    case holt_alarm_memory:oldest(Memory) of
        {Since, {_Due, Key}} ->
            {ok, Id} = holt_entity_key:decode(Key),
            {{alarm, Type}, Since, Id};
        none ->
            none
    end.

%% @private
-spec handle_cast(term(), data()) -> {noreply, data()}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

-spec decide(tuple(), config(), Memory) -> {term(), Memory} when
    Memory :: holt_alarm_memory:memory().
%% The sweep of a backlog may take an hour, so each page updates the gauge.
decide({found, Range, Rows}, Config, Memory) ->
    #{now := Now} = View = view(Config),
    {Ready, Next} = holt_alarm_memory:found(Range, Rows, View, Memory),
    ok = set_overdue(holt_alarm_memory:overdue(Now, Next), Config),
    {Ready, Next};
decide({skip, Last}, Config, Memory) ->
    holt_alarm_memory:skip(Last, view(Config), Memory);
decide({swept, Began}, Config, Memory) ->
    {Overdue, Next} = holt_alarm_memory:swept(Began, view(Config), Memory),
    {set_overdue(Overdue, Config), Next};
decide({claim, Row, ReadAt}, Config, Memory) ->
    holt_alarm_memory:claim(Row, ReadAt, view(Config), Memory);
decide({answered, Row, Result}, _Config, Memory) ->
    holt_alarm_memory:answered(Row, Result, os:system_time(millisecond), Memory).

-spec set_overdue(Count :: non_neg_integer(), config()) -> ok.
set_overdue(Count, #{name := Type}) ->
    holt_entity_metrics:set(Type, entity_alarms_overdue, Count).

%% The time of the last change also covers a member that has restarted between two polls.  The
%% poller's duty counts as a part of the members, since the rows that it leaves alone wait for that.
-spec view(config()) -> holt_alarm_memory:view().
view(#{name := Type} = Config) ->
    Nodes = holt_entity_names:member_nodes(Type),
    Members = {holt_news:changed_ms(Type), Nodes, holt_task_hosts:duty(Type)},
    #{
        now => os:system_time(millisecond),
        members => erlang:phash2(Members, 1 bsl 32),
        room => holt_entity_places:room(Config),
        whereis => fun(Key) -> process(Type, Key) end
    }.

-spec process(module(), holt_store:key()) -> pid() | undefined | holt_nif:invalid().
process(Type, Key) ->
    {ok, Id} = holt_entity_key:decode(Key),
    holt_nif:whereis(Type, Id).
