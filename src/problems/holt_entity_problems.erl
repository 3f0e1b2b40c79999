%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Describes the problems of this node's entity types: hung handlers, late work, overload,
%% and stored structs that do not fit their modules.
-module(holt_entity_problems).

-export([find/2, ages/1]).

%% So many hung handlers of a type are listed, the oldest first.
-define(HUNG_MAX, 10).
%% An alarm that is set to a past time, or that a node has just taken over, is late for a moment.
-define(LATE_MS, 2000).

-type text() :: unicode:chardata().
-type config() :: holt_entity_config:config().
-type handler() :: {Since :: integer(), holt_stored_casts:address(), pid()}.

%% @doc Returns the age of the oldest handler, alarm and cast of each type that has any.
-spec ages(UnixMs :: integer()) -> #{{handler | alarm | cast, module()} => non_neg_integer()}.
ages(Now) ->
    Handlers = [{{handler, Type}, Ms, Id} || {Ms, {Type, Id}, _} <- holt_entity_running:all()],
    Oldest = oldest(Handlers ++ waiting() ++ holt_entity_stuck:heads()),
    maps:map(fun(_Group, {Since, _Id}) -> max(0, Now - Since) end, Oldest).

-spec oldest([{Group, Since :: integer(), Id :: term()}]) -> #{Group => {integer(), term()}}.
oldest(Heads) ->
    Add = fun({Group, Since, Id}, Oldest) ->
        Oldest#{Group => min({Since, Id}, maps:get(Group, Oldest, {Since, Id}))}
    end,
    maps:filter(fun(Group, _) -> is_measured(Group) end, lists:foldl(Add, #{}, Heads)).

%% The rows of a type without alarms are due only for their casts and tasks, which may take long.
-spec waiting() -> [holt_oldest:head()].
waiting() ->
    [Its || {{Work, Type}, _, _} = Its <- holt_oldest:all(), Work =:= cast orelse has_alarms(Type)].

-spec has_alarms(module()) -> boolean().
has_alarms(Type) ->
    case holt_entity_config:find(Type) of
        #{} = Config -> holt_entity_config:has_deadlines(Config);
        {invalid, _} -> true
    end.

%% A test has a clock of its own.
-spec is_measured({handler | alarm | cast, module()}) -> boolean().
is_measured({_Work, Type}) ->
    case holt_entity_config:find(Type) of
        #{sandbox := true} -> false;
        _HereOrElsewhere -> true
    end.

-spec find([holt_conditions:condition()], UnixMs :: integer()) -> [holt_problems:finding()].
find(Conditions, Now) ->
    Running = holt_entity_running:all(),
    Hung = [Handler || {Since, {Type, _}, _} = Handler <- Running, is_late(Type, Now - Since)],
    Failing = holt_entity_stuck:heads(),
    Heads = maps:to_list(oldest(waiting() ++ Failing)),
    Late = [
        late(Group, Oldest, Now, causes(Group, Failing, Running))
     || {{_, Type} = Group, {Since, _} = Oldest} <- Heads, is_late(Type, Now - Since)
    ],
    Refusing = [{Type, Id} || {{overloaded, Type}, Id} <- Conditions],
    Structs = [mismatch(Type, Of, Detail) || {{struct_mismatch, Type, Of}, Detail} <- Conditions],
    Structs ++ all_hung(Hung, Now) ++ Late ++ overloaded(lists:sort(Refusing)).

%% A node may cast to a type that it does not run.
-spec is_late(module(), Ms :: integer()) -> boolean().
is_late(Type, Ms) ->
    case holt_entity_config:find(Type) of
        #{rarely_read := #{warn_after_ms := Limit}} -> Ms >= Limit;
        {invalid, _} -> Ms >= holt_entity_config:default(warn_after_ms)
    end.

-spec all_hung([handler()], UnixMs :: integer()) -> [holt_problems:finding()].
all_hung(Handlers, Now) ->
    Groups = maps:groups_from_list(fun({_, {Type, _}, _}) -> Type end, lists:sort(Handlers)),
    [
        hung(Handler, Now, length(All), maps:from_list(Info))
     || All <- maps:values(Groups),
        {_, _, Pid} = Handler <- lists:sublist(All, ?HUNG_MAX),
        [_ | _] = Info <- [process_info(Pid, [message_queue_len, current_stacktrace])]
    ].

-spec hung(handler(), UnixMs :: integer(), OfType :: pos_integer(), Info :: map()) ->
    holt_problems:finding().
hung({Since, {Type, Id}, Pid}, Now, Count, #{message_queue_len := Messages} = Info) ->
    Entity = holt_problem_text:entity(Type, Id),
    Shown = holt_entity_sandbox:id(Id),
    (finding(handler_hung, Type))#{
        key := {handler_hung, Pid},
        subject := {Type, Shown},
        since => Since,
        crowd => Type,
        message => [
            ["entity ", Entity, " has been in one callback for "],
            holt_problem_text:duration(Now - Since),
            ["; messages in its mailbox: ", integer_to_list(Messages)],
            [["; hung entities of its type: ", integer_to_list(Count)] || Count > 1],
            turns(holt_entity_config:find(Type)),
            ["; it is at", holt_problem_text:stack(map_get(current_stacktrace, Info))]
        ],
        ending => ["entity ", Entity, " is no longer in that callback"],
        metadata => #{id => Shown, entity => Type, entity_id => Shown}
    }.

-spec late(holt_oldest:group(), {integer(), term()}, UnixMs :: integer(), Causes :: text()) ->
    holt_problems:finding().
late({Work, Type}, {Since, Id}, Now, Causes) ->
    {Kind, What} =
        case {Work, has_alarms(Type)} of
            {alarm, true} -> {alarms_late, ["the alarms of ", holt_error:name(Type)]};
            {alarm, false} -> {alarms_late, ["the tasks of ", holt_error:name(Type)]};
            {cast, _} -> {casts_late, ["the casts to ", holt_error:name(Type)]}
        end,
    (finding(Kind, Type))#{
        since => Since,
        after_ms := ?LATE_MS,
        is_explained => has_failing_store(Type),
        message => [
            [What, " are late: the oldest, for ", holt_problem_text:entity(Type, Id)],
            [", has waited ", holt_problem_text:duration(Now - Since)],
            Causes
        ],
        ending => [What, " are no longer late on this node"]
    }.

-spec causes(holt_oldest:group(), Failing :: [holt_oldest:head()], [handler()]) -> text().
causes({_Work, Type} = Group, Failing, Running) ->
    Count = length([Its || {Its, _, _} <- Failing, Its =:= Group]),
    case has_failing_store(Type) of
        true ->
            "; the type's store is failing";
        false ->
            [
                [["; failing, and listed as stuck: ", integer_to_list(Count)] || Count > 0],
                turns(holt_entity_config:find(Type)),
                longest([Handler || {_, {Its, _}, _} = Handler <- Running, Its =:= Type])
            ]
    end.

-spec has_failing_store(module()) -> boolean().
has_failing_store(Type) ->
    case holt_entity_config:find(Type) of
        #{store := Store} -> holt_store_status:is_in_outage(Store);
        {invalid, _} -> false
    end.

-spec longest([handler()]) -> text().
longest([]) ->
    "";
longest(Handlers) ->
    {_Since, {Type, Id}, Pid} = lists:min(Handlers),
    Entity = holt_problem_text:entity(Type, Id),
    [
        ["; the longest running callback, of ", Entity, ", is at", holt_problem_text:stack(Stack)]
     || {current_stacktrace, Stack} <- [process_info(Pid, current_stacktrace)]
    ].

-spec turns(config() | holt_nif:invalid()) -> text().
turns(#{concurrency := Places} = Config) when is_integer(Places) ->
    Waiting = holt_entity_metrics:get(Config, entity_handler_queue),
    io_lib:format("; entities waiting for a turn on this node: ~b (concurrency: ~b)", [
        Waiting, Places
    ]);
turns(_Unlimited) ->
    "".

%% A slow database overloads all types, so they share one problem.
-spec overloaded([holt_stored_casts:address()]) -> [holt_problems:finding()].
overloaded([]) ->
    [];
overloaded([{First, Id} | _] = Entities) ->
    Types = [Type || {Type, _} <- Entities],
    Queued = lists:sum([holt_entity_metrics:store_queue(holt_entity_config:find(T)) || T <- Types]),
    Finding = (finding(overloaded, holt))#{
        subject := Types,
        message => [
            ["overload of ", holt_problem_text:instances(Types), ": an entity such as "],
            [holt_problem_text:entity(First, Id), " refuses calls or puts off casts, because "],
            "too many are waiting for it or its store, or too many of its casts are unsent",
            ["; entities waiting for the store: ", integer_to_list(Queued)]
        ],
        ending => "this node's entities are no longer overloaded"
    },
    [Finding].

-spec mismatch(Type :: module(), Struct :: module(), Detail :: map()) -> holt_problems:finding().
mismatch(Type, Struct, #{id := Id, missing := Missing, unknown := Unknown}) ->
    Name = holt_error:name(Struct),
    (finding(struct_mismatch, Type))#{
        key := {struct_mismatch, Type, Struct},
        message => [
            ["entity ", holt_problem_text:entity(Type, Id), " has a stored ", Name],
            " that gets no defaults, since a field may have been renamed: it lacks ",
            holt_error:show(Missing, 20),
            [[" and has ", holt_error:show(Unknown, 20)] || Unknown =/= []],
            [", of which some are enforced" || Unknown =:= []],
            "; raise the option version, and convert it in migrate/2"
        ],
        ending => [holt_error:name(Type), " has lately loaded no ", Name, " of an older shape"]
    }.

-spec finding(Kind :: atom(), module()) -> map().
finding(Kind, Type) ->
    #{key => {Kind, Type}, kind => Kind, subject => Type, instance => Type, after_ms => 0}.
