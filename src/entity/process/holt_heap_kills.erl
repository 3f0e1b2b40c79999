%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the ordinary cast whose handler has exceeded its entity's heap limit, so that it is
%% not run again.
%%
%% The exit reason is `killed', as after any other kill.  Only the report that the VM sends to the
%% system logger tells the two apart.  A filter would miss it at a high log level, so a debug
%% function of `sys' reads it in that process.  The report has only the pid, so an entity has a row
%% here while it handles such a cast.
%%
%% A courier that sees the exit asks the entity's node, and marks the cast.  The batch is repeated
%% under its ticket, since the saves of the earlier casts may have been lost.  The entity's
%% successor, on whichever node, counts the marked cast as handled.  The mark travels as a context,
%% which a release that does not know it ignores.
%%
%% An overloaded system logger drops reports.  The cast is then repeated as after any other kill.
-module(holt_heap_kills).

%% For the node
-export([new_table/0, watch/0, sweep/0]).
%% For entities
-export([enter/1, leave/1, is_marked/1]).
%% For couriers
-export([mark/3, fatal_cast/1]).
%% For sys
-export([read_report/3]).

-include("../core/holt_entity.hrl").

-define(LOGGER_MS, 5000).
%% Any other kill in the handler of a cast delays its repeat by this time.
-define(REPORT_MS, 1000).
-define(ASK_MS, (?REPORT_MS + ?LOGGER_MS + 1000)).
%% The row of an entity that has exited waits so long for its courier.
-define(KEEP_MS, 60000).

-define(IS_ORDINARY_CAST(Run),
    (Run#run.callback =:= handle_cast andalso Run#run.source =/= none andalso
        not is_binary(element(1, Run#run.source)))
).

-record(cast, {
    pid :: pid(),
    position :: holt_cast_ticket:position(),
    is_fatal = false :: boolean(),
    %% When a sweep has first found the entity gone.
    exited_ms = none :: integer() | none
}).

-spec new_table() -> ok.
new_table() ->
    Options = [named_table, public, {keypos, #cast.pid}, {write_concurrency, true}],
    ?MODULE = ets:new(?MODULE, Options),
    ok.

%% @doc Has the system logger pass on the VM's reports, unless it does.  On the return it has read
%% those that it had got before.
-spec watch() -> ok.
watch() ->
    try
        sys:install(logger_proxy, {?MODULE, fun ?MODULE:read_report/3, none}, ?LOGGER_MS)
    catch
        exit:_BusyOrRestarting -> ok
    end.

%% @private
-spec read_report(none, Event :: term(), ProcessName :: term()) -> none.
read_report(none, {in, {log, _, Format, [Pid | _], #{error_logger := #{emulator := true}}}}, _) ->
    _ =
        string:find(Format, "maximum heap size reached") =/= nomatch andalso
            in_table(update_element, [Pid, {#cast.is_fatal, true}], false),
    none;
read_report(none, _Event, _Name) ->
    none.

%% @doc Removes the rows that killed entities have left.
-spec sweep() -> ok.
sweep() ->
    Now = holt_deadline:now_ms(),
    Exited = [Row || Row <- ets:tab2list(?MODULE), not is_process_alive(Row#cast.pid)],
    lists:foreach(fun(Row) -> age(Row, Now) end, Exited).

-spec age(#cast{}, NowMs :: integer()) -> boolean().
age(#cast{pid = Pid, exited_ms = none}, Now) ->
    ets:update_element(?MODULE, Pid, {#cast.exited_ms, Now});
age(#cast{pid = Pid, exited_ms = Ms}, Now) ->
    Now - Ms >= ?KEEP_MS andalso ets:delete(?MODULE, Pid).

%%--------------------------------------------------------------------
%% Entities

%% @doc Notes that the calling entity begins a callback.
-spec enter(#run{}) -> true.
enter(Run) when ?IS_ORDINARY_CAST(Run) ->
    in_table(insert, [#cast{pid = self(), position = Run#run.source}], true);
enter(_Run) ->
    true.

-spec leave(#run{}) -> true.
leave(Run) when ?IS_ORDINARY_CAST(Run) -> in_table(delete, [self()], true);
leave(_Run) -> true.

-spec is_marked(#run{}) -> boolean().
is_marked(#run{context = Context}) ->
    lists:keymember(?MODULE, 1, Context).

%%--------------------------------------------------------------------
%% Couriers

%% @doc Returns the messages of a batch with the mark, if one of them has had this process killed.
-spec mark(Killed :: pid(), holt_cast_ticket:ticket(), Messages) -> {ok, Messages} | none when
    Messages :: [term(), ...].
mark(Pid, Ticket, Messages) ->
    [{_, Answer}] = holt_remote:multicall([node(Pid)], ?MODULE, fatal_cast, [Pid], ?ASK_MS),
    IsFatal = fun(Count) -> Answer =:= {ok, holt_cast_ticket:position(Count, Ticket)} end,
    case lists:search(IsFatal, lists:seq(0, length(Messages) - 1)) of
        false ->
            none;
        {value, Count} ->
            {Earlier, [Fatal | Later]} = lists:split(Count, Messages),
            {Message, Context} = holt_entity_envelope:unwrap(Fatal),
            Marked = holt_entity_envelope:wrap(Message, [{?MODULE, fatal} | Context]),
            {ok, Earlier ++ [Marked | Later]}
    end.

%% @private
%% The report may come after the exit, since a thread of the VM delivers it, and nothing tells when
%% that has caught up.  The system logger may then have other messages to read first.
-spec fatal_cast(Killed :: pid()) -> holt_cast_ticket:position() | none.
fatal_cast(Pid) ->
    Look = fun() -> look(Pid, again) end,
    case holt_deadline:poll(Look, holt_deadline:new(?REPORT_MS), unreported) of
        unreported ->
            ok = watch(),
            look(Pid, none);
        PositionOrNone ->
            PositionOrNone
    end.

-spec look(Killed :: pid(), IfUnreported) -> holt_cast_ticket:position() | none | IfUnreported.
look(Pid, IfUnreported) ->
    case in_table(lookup, [Pid], []) of
        [#cast{is_fatal = true, position = Position}] -> Position;
        [#cast{is_fatal = false}] -> IfUnreported;
        [] -> none
    end.

%% An entity and the debug function may outlast the application.
-spec in_table(Function :: atom(), Arguments :: [term()], Default :: term()) -> term().
in_table(Function, Arguments, Default) ->
    try
        apply(ets, Function, [?MODULE | Arguments])
    catch
        error:badarg -> Default
    end.
