%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about which due rows a poller wakes: each as soon as its last answer no longer
%% holds, none before that, and those without room in their order.
-module(holt_sim_wakes).

-export([found/3, passed/3, skipped/3, swept/3, asks/4, answered/4, is_queued/1]).

-import(holt_sim, [fetch/2]).

-include("holt_sim.hrl").

-define(MINUTE_MS, 60000).
-define(RECHECK_MS, 600000).

%% What a node has last heard of a row, when, and the members when it asked.
-record(heard, {what = nothing, ms = 0, members, failures = 0}).

rows(Node) ->
    fetch({heard, Node}, #{}).

note(Row, Heard, Node) ->
    put({heard, Node}, (rows(Node))#{Row => Heard}).

within({After, Last}, Node) ->
    lists:sort([Pair || {Row, _} = Pair <- maps:to_list(rows(Node)), Row > After, Row =< Last]).

queued(Node) ->
    [Row || {Row, #heard{what = {queued, _}}} <- maps:to_list(rows(Node))].

%% Returns whether an entity's alarm waits in the store for room.
is_queued(Entity) ->
    Rows = lists:flatmap(fun queued/1, holt_sim:nodes()),
    lists:keymember(holt_entity_key:encode(Entity), 2, Rows).

%% A page has these rows of the node.
found(Range, Own, Node) ->
    Gone = [Row || {Row, #heard{what = What}} <- within(Range, Node), What =/= asked] -- Own,
    put({heard, Node}, maps:merge(maps:from_keys(Own, #heard{}), maps:without(Gone, rows(Node)))),
    put({first_queued, Node}, lists:sublist(lists:sort(queued(Node)), 1)).

%% The poller has finished that page.
passed(Range, Node, #{room := Room} = View) ->
    [
        ?ENSURE(not is_over(Heard, View) andalso not is_void(Row, Heard, View), {not_woken, Heard})
     || {Row, Heard} <- within(Range, Node)
    ],
    [
        ?ENSURE(Room =:= 0 orelse not lists:member(First, queued(Node)), {room_unused, Node})
     || First <- get({first_queued, Node})
    ].

%% The poller does not read these rows.
skipped({_, {UntilMs, _}} = Range, Node, #{now := Now, members := Members} = View) ->
    put({has_skipped, Node}, true),
    {WholeMs, Then} = get({whole_sweep, Node}),
    {SweptMs, HadWaiting} = get({last_sweep, Node}),
    IsRecent = Now - WholeMs =< ?MINUTE_MS andalso Then =:= Members,
    IsSaved = UntilMs + map_get(store_ms, holt_sim:setting(config)) < SweptMs,
    ?ENSURE(HadWaiting andalso IsRecent andalso IsSaved, {rows_skipped, Node}),
    [?ENSURE(not is_over(Heard, View), {not_woken, Heard}) || {_, Heard} <- within(Range, Node)],
    [
        ?ENSURE(not is_void(Row, Heard, View), {task_not_restarted, Heard})
     || {Row, #heard{what = {running, _, _}} = Heard} <- within(Range, Node)
    ].

swept(Overdue, Node, #{now := Now, members := Members}) ->
    erase({has_skipped, Node}) =:= true orelse put({whole_sweep, Node}, {Now, Members}),
    All = maps:values(rows(Node)),
    put({last_sweep, Node}, {Now, lists:any(fun is_waiting/1, All)}),
    LongAgo = Now - 2 * map_get(poll_ms, holt_sim:setting(config)),
    %% An answer is older than its row's time if the clock has stepped back during the wake.
    Late = [
        x
     || {{Due, _}, #heard{what = {How, _}, ms = Ms}} <- maps:to_list(rows(Node)),
        How =/= later,
        max(Due, Ms) < LongAgo
    ],
    NoAlarm = [x || #heard{what = {How, _, _}} <- All, How =:= waiting orelse How =:= running],
    ?ENSURE(Overdue >= length(Late), {overdue_miscounted, Node}),
    ?ENSURE(Overdue =< length(All) - length(NoAlarm), {overdue_miscounted, Node}).

is_waiting(#heard{what = What}) ->
    is_tuple(What) andalso lists:member(element(1, What), [parked, waiting, running, queued]).

is_over(#heard{what = What, ms = Ms}, #{now := Now}) ->
    Now - Ms >= lasts_ms(What).

lasts_ms(nothing) -> 0;
lasts_ms({later, AlarmMs}) -> min(AlarmMs, ?MINUTE_MS);
lasts_ms({waiting, AlarmMs, _}) -> min(AlarmMs, ?RECHECK_MS);
lasts_ms({running, AlarmMs, _}) -> min(AlarmMs, ?RECHECK_MS);
lasts_ms({parked, _}) -> ?RECHECK_MS;
lasts_ms({queued, true}) -> ?RECHECK_MS;
lasts_ms({paused, AlarmMs, _}) -> AlarmMs;
lasts_ms({failed, _, Ms}) -> Ms;
lasts_ms(_Other) -> infinity.

%% A row that is still due after its wake has another alarm of the same time.
is_void(_Row, #heard{what = done, ms = Ms}, #{now := Now}) ->
    Ms < Now;
is_void({_, Key}, #heard{what = {parked, Copy}, ms = Ms}, #{whereis := Whereis, now := Now}) ->
    Whereis(Key) =/= Copy andalso Ms =< Now;
is_void({_, Key}, #heard{what = {running, _, Copy}, ms = Ms}, #{whereis := Whereis, now := Now}) ->
    Whereis(Key) =/= Copy andalso Ms =< Now;
is_void({_, Key}, #heard{what = {waiting, _, Copy}, ms = Ms, members = Then}, View) ->
    #{whereis := Whereis, now := Now, members := Members} = View,
    Whereis(Key) =/= Copy andalso (Then =/= Members orelse Now - Ms >= ?MINUTE_MS);
is_void(_Row, #heard{what = What, members = Then}, #{members := Members}) when
    element(1, What) =:= paused; element(1, What) =:= later
->
    Then =/= Members;
is_void(_Row, _Heard, _View) ->
    false.

asks(How, {_, Key} = Row, Node, #{room := Room, whereis := Whereis, members := Members} = View) ->
    ?ENSURE(is_map_key(Row, rows(Node)), {row_not_forgotten, Node}),
    #heard{what = What} = Heard = map_get(Row, rows(Node)),
    HasCause =
        case What of
            {later, _} -> true;
            {queued, _} -> How =:= wake;
            {parked, Copy} -> Whereis(Key) =/= Copy;
            {waiting, _, Copy} -> Whereis(Key) =/= Copy;
            {running, _, Copy} -> Whereis(Key) =/= Copy;
            _ -> is_void(Row, Heard, View)
        end,
    ?ENSURE(HasCause orelse is_over(Heard, View), {woken_in_vain, What}),
    IsNext = Room =/= 0 andalso lists:min([Row | queued(Node)]) =:= Row,
    ?ENSURE(IsNext =:= (How =:= wake), {woken_out_of_turn, How}),
    note(Row, Heard#heard{what = asked, members = Members}, Node).

answered({_, Key} = Row, Outcome, Now, Node) ->
    #heard{failures = Earlier} = Heard = (maps:get(Row, rows(Node), #heard{}))#heard{ms = Now},
    case Outcome of
        {{ok, {paused, _, Due} = Answer}, none} when is_integer(Due) ->
            note(Row, Heard#heard{what = done, failures = 0}, Node),
            note({Due, Key}, Heard#heard{what = Answer, failures = 0}, Node);
        {{ok, Answer}, none} when is_tuple(Answer) ->
            note(Row, Heard#heard{what = Answer, failures = 0}, Node);
        {{ok, _Done}, none} ->
            note(Row, Heard#heard{what = done, failures = 0}, Node);
        {timeout, none} ->
            note(Row, Heard#heard{what = nothing}, Node);
        {{failed, entity}, {failed, _, Ms} = Report} ->
            ?ENSURE(holt_sim_pauses:is_pause(Ms, Earlier), {wrong_pause, wake}),
            note(Row, Heard#heard{what = Report, failures = Earlier + 1}, Node);
        {{failed, outage}, {failed, _, Ms} = Report} ->
            ?ENSURE(holt_sim_pauses:is_pause(Ms, 0), {wrong_pause, outage}),
            note(Row, Heard#heard{what = Report}, Node)
    end.
