%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Carries out the steps of {@link holt_copy_plan}.  Runs in the caller.
-module(holt_copy).

-export([run/2, reopen/1]).

-import(holt_copy_rows, [ask/2, use/4, fail/1]).

-include_lib("kernel/include/logger.hrl").

%% Singletons go on drawing tokens from the source until all nodes have stopped.
-define(TOKEN_MARGIN, (1 bsl 40)).

-type config() :: holt_entity_config:config().
-type job() :: holt_copy_rows:job().
-type jobs() :: #{module() => job()}.
-type outcome() :: {ok, #{module() => non_neg_integer()}} | {error, holt_entity:not_copied()}.

-spec run(Types :: term(), Options :: term()) -> outcome() | {invalid, holt_error:cause()}.
run(Types, Options) ->
    try
        Configs = configs(Types),
        To = target(holt_options:check(Options, [{to, undefined, any}])),
        Jobs = maps:from_list([{Type, job(Config, To)} || #{name := Type} = Config <- Configs]),
        Ordered = [Type || #{name := Type} <- Configs],
        Outcome = holt_copy_marks:as_copy(Ordered, fun(Copy) -> attempt(Copy, Jobs) end),
        %% The copy is dead by now, so this reopens the source unless it has moved.
        ok = holt_copy_members:refresh(Ordered),
        ok = log_outcome(Outcome, Ordered),
        Outcome
    catch
        throw:{invalid, Cause} -> {invalid, Cause}
    end.

%% @doc Opens the types' own stores, if a copy has left them moved, or verified but not opened.
%%
%% No member serves from such a store, so one that does has another.  A node that connects later is
%% for the store check to judge.  If that refuses the reopened store, a repeat ends the refusal.  A
%% map that a database has refused is readmitted in the same way, although no copy has marked it.
-spec reopen(Types :: term()) -> ok | {error, holt_entity:not_copied()} | {invalid, term()}.
reopen(Types) ->
    try
        Swaps = lists:flatmap(fun reopening/1, configs(Types)),
        Closed = [Type || {Type, _Store, _Old, _New} <- Swaps],
        ok = on_members(check_unused, Closed),
        _ = [swap(source, Type, Store, Old, New) || {Type, Store, Old, New} <- Swaps, Old =/= New],
        ok = on_members(readmit, Closed),
        holt_copy_members:refresh(Types)
    catch
        throw:{invalid, Cause} -> {invalid, Cause};
        throw:{not_copied, Why} -> {error, Why}
    end.

-spec reopening(config()) -> [{module(), holt_entity_store:store(), Mark, Mark}] when
    Mark :: holt_copy_plan:mark().
reopening(#{name := Type} = Config) ->
    Store = source(Config),
    Mark = settled(Type, Store),
    case {Mark, holt_copy_plan:refusal(Mark)} of
        {{moved, Copy}, _} -> [{Type, Store, Mark, {reopened, Copy}}];
        {{verified, Copy}, _} -> [{Type, Store, Mark, {copied, Copy}}];
        {{reopened, _}, _} -> [{Type, Store, Mark, Mark} || is_refused(Type)];
        {none, _} -> [{Type, Store, Mark, Mark} || is_refused_map(Type)];
        {_, none} -> [];
        {_, copying} -> fail({other_copy, Type});
        {_, incomplete} -> fail({source_incomplete, Type})
    end.

-spec is_refused(module()) -> boolean().
is_refused(Type) ->
    last_verdict(Type) =/= passed.

-spec is_refused_map(module()) -> boolean().
is_refused_map(Type) ->
    case last_verdict(Type) of
        {refused, {peer_has_database, _Node}} -> true;
        _Other -> false
    end.

-spec last_verdict(module()) -> holt_store_identity:verdict().
last_verdict(Type) ->
    #{host := Host} = holt_entity_config:find(Type),
    holt_store_server:last_verdict(Host).

%%--------------------------------------------------------------------
%% The arguments

%% A type with a database comes first, since the leader's mark should outlast the nodes.
-spec configs(Types :: term()) -> [config(), ...].
configs(Types) when length(Types) > 0 ->
    IsDurable = fun(#{store := Store}) -> holt_entity_store:map(Store) =:= none end,
    {Durable, Others} = lists:partition(IsDurable, lists:map(fun config/1, lists:usort(Types))),
    Durable ++ Others;
configs(_Other) ->
    throw({invalid, not_entity_types}).

-spec config(Type :: term()) -> config().
config(Type) ->
    case [Config || #{name := Name} = Config <- holt_entity_config:hosted(), Name =:= Type] of
        [] -> throw({invalid, {not_hosted, Type}});
        [#{sandbox := false, features := #{mark := _}}] -> holt_entity_config:current(Type);
        [_] -> throw({invalid, {cannot_copy, Type}})
    end.

-spec target({ok, Options :: map()} | {error, holt_error:cause()}) -> term().
target({ok, #{to := To}}) -> To;
target({error, Cause}) -> throw({invalid, Cause}).

-spec source(config()) -> holt_entity_store:store().
source(#{store := Store} = Config) ->
    holt_entity_store:with_context(context(Config), Store).

-spec context(config()) -> holt_store:context().
context(#{name := Type, kind := Kind, store_ms := Ms} = Config) ->
    #{
        use => entities,
        name => Type,
        kind => Kind,
        fields => map_get(fields, holt_entity_store:identity(map_get(store, Config))),
        timeout => holt_copy_patience:limit_ms(Ms),
        bytes_max => map_get(state_bytes_max, Config),
        members => #{}
    }.

-spec job(config(), To :: term()) -> job().
job(Config, To) ->
    Source = source(Config),
    Wrong = {invalid, {bad_option, to, To, "holt's SQLite or PostgreSQL store with its options"}},
    case holt_entity_store:open(To, context(Config)) of
        {ok, Target} ->
            case holt_entity_store:has(import, Target) of
                true -> #{config => Config#{prefix => <<>>}, source => Source, target => Target};
                false -> throw(Wrong)
            end;
        {error, {bad_option, store, _, _}} ->
            throw(Wrong);
        {error, Cause} ->
            throw({invalid, Cause})
    end.

%%--------------------------------------------------------------------
%% The steps

-spec attempt(holt_copy_plan:copy(), jobs()) -> outcome().
attempt({_Id, _Node, Types} = Copy, Jobs) ->
    try
        case holt_copy_plan:plan(Copy, [find(Type, map_get(Type, Jobs)) || Type <- Types]) of
            {ok, Steps} ->
                ok = maps:foreach(fun warn_of_unique/2, Jobs),
                Done = lists:foldl(fun step/2, Jobs, Steps),
                {ok, maps:map(fun(_Type, #{states := States}) -> States end, Done)};
            {error, Obstacle} ->
                {error, Obstacle}
        end
    catch
        throw:{not_copied, Why} -> {error, Why}
    end.

%% It would be safe to take the target from a running copy, but that one would fail.
-spec find(module(), job()) -> holt_copy_plan:found().
find(Type, #{source := Source, target := Target} = Job) ->
    Mark = ask(target, fun() -> holt_copy_marks:read(Target) end),
    IsTaken = Mark =/= none andalso holt_copy_marks:is_running(element(2, Mark)),
    case {is_one_store(Job), IsTaken} of
        {true, _} -> fail({same_store, Type});
        {false, true} -> fail({other_copy, Type});
        {false, false} -> {Type, settled(Type, Source), Mark}
    end.

%% A map is never complete beside a node that has taken its type over, so the error names that node.
-spec settled(module(), holt_entity_store:store()) -> holt_copy_plan:mark().
settled(Type, Source) ->
    IsOut = is_refused(Type) orelse unmoved([Type]) =:= [],
    ok = on_members(check_unused, [Type || IsOut, not holt_entity_store:is_complete(Source)]),
    ask(source, fun() -> holt_copy_marks:settled(Type, Source) end).

%% Two options that differ may lead to the same rows.
-spec is_one_store(job()) -> boolean().
is_one_store(#{config := #{features := #{replica := _}}}) ->
    false;
is_one_store(#{source := Source, target := Target}) ->
    Key = erlang:md5(term_to_binary({make_ref(), os:system_time()})),
    ok = ask(target, fun() -> holt_entity_store:call_repeatedly(Target, put_probe, [Key]) end),
    try
        ask(source, fun() -> holt_entity_store:call_repeatedly(Source, find_probe, [Key]) end)
    after
        _OkOrLeftBehind = holt_entity_store:call(Target, delete_probe, [Key])
    end.

-spec step({holt_copy_plan:step(), [holt_copy_plan:action()]}, jobs()) -> jobs().
step({Step, Actions}, Jobs) ->
    ?LOG_NOTICE(
        "holt: copy_all of ~ts: ~s",
        [names(maps:keys(Jobs)), describe(Step)],
        (holt_log:meta())#{holt_copy_step => Step}
    ),
    lists:foldl(fun act/2, Jobs, Actions).

-spec act(holt_copy_plan:action(), jobs()) -> jobs().
act({swap, Side, Type, Old, New}, Jobs) ->
    #{Type := #{Side := Store}} = Jobs,
    ok = swap(Side, Type, Store, Old, New),
    Jobs;
act({raise_tokens, Type}, Jobs) ->
    #{Type := #{source := Source} = Job} = Jobs,
    _ = [
        use(target, raise_tokens, [use(source, last_token, [], Job) + ?TOKEN_MARGIN], Job)
     || holt_entity_store:has(last_token, Source)
    ],
    Jobs;
act(OnRows, Jobs) when is_tuple(OnRows) ->
    maps:update_with(element(2, OnRows), fun(Job) -> holt_copy_rows:act(OnRows, Job) end, Jobs);
act(OnMembers, Jobs) ->
    ok = on_members(OnMembers, maps:keys(Jobs)),
    Jobs.

-spec on_members(holt_copy_members:action(), [module()]) -> ok.
on_members(Action, Types) ->
    case holt_copy_members:act(Action, Types) of
        ok -> ok;
        {error, Why} -> fail(Why)
    end.

-spec swap(source | target, module(), holt_entity_store:store(), Mark, Mark) -> ok when
    Mark :: holt_copy_plan:mark().
swap(Side, Type, Store, Old, New) ->
    case ask(Side, fun() -> holt_copy_marks:swap(Store, Old, New) end) of
        true -> ok;
        false -> fail({interrupted, Type})
    end.

%%--------------------------------------------------------------------
%% The log

-spec describe(holt_copy_plan:step()) -> string().
describe(check) -> "checking the members and the target";
describe(mark_target) -> "marking the target as incomplete";
describe(clear) -> "clearing any partial copy";
describe(drain) -> "delivering queued casts";
describe(close) -> "closing the source";
describe(copy) -> "copying the rows";
describe(verify) -> "verifying the copy";
describe(commit) -> "marking the source as moved";
describe(finish) -> "the source is moved; a repeat now only finishes";
describe(open_target) -> "opening the target".

-spec log_outcome(outcome(), [module()]) -> ok.
log_outcome({ok, _Counts}, Types) ->
    Format = "holt: copy_all of ~ts: done; now deploy the nodes with the new store",
    ?LOG_NOTICE(Format, [names(Types)], holt_log:meta()),
    warn_of_others(left_behind(Types));
log_outcome({error, Why}, Types) ->
    Arguments = [names(Types), why(Why, Types)],
    ?LOG_ERROR("holt: copy_all failed for ~ts: ~ts", Arguments, holt_log:meta()).

%% After a deploy by restart, no old node is there to refuse a type whose new store is empty.
-spec left_behind(Moved :: [module()]) -> [module()].
left_behind(Moved) ->
    Stores = [
        {Type, holt_entity_store:group(Store)}
     || #{name := Type, store := Store} <- holt_entity_config:hosted()
    ],
    Sources = [Group || {Type, Group} <- Stores, lists:member(Type, Moved)],
    Sharing = [Type || {Type, Group} <- Stores, lists:member(Group, Sources)],
    unmoved(Sharing -- Moved).

-spec unmoved([module()]) -> [module()].
unmoved(Types) ->
    [Type || Type <- Types, holt_copy_refusal:local(Type) =/= moved].

-spec warn_of_others([module()]) -> ok.
warn_of_others([]) ->
    ok;
warn_of_others(Types) ->
    ?LOG_WARNING(
        "holt: copy_all has left ~ts in the old store; copy each type whose store the deploy "
        "changes, or it starts without its states",
        [names(Types)],
        holt_log:meta()
    ).

-spec warn_of_unique(module(), job()) -> ok.
warn_of_unique(Type, #{config := #{index := true, features := #{unique_fields := _}}} = Job) ->
    case use(source, unique_fields, [], Job) -- use(target, unique_fields, [], Job) of
        [] ->
            ok;
        Fields ->
            ?LOG_WARNING(
                "holt: copy_all of ~ts: the target does not keep these fields unique: ~ts; "
                "add their unique indexes before the deploy",
                [holt_error:name(Type), lists:join(", ", Fields)],
                holt_log:meta(Type, #{})
            )
    end;
warn_of_unique(_Type, _Job) ->
    ok.

-spec why(holt_entity:not_copied(), [module()]) -> unicode:chardata().
why({source_error, Reason}, _Types) ->
    ["the source: ", holt_entity_store:explain(Reason)];
why({target_error, Reason}, _Types) ->
    ["the target: ", holt_entity_store:explain(Reason)];
why({state_refused, {Type, Id, Reason}}, _Types) ->
    [
        ["the target refuses the entity ", holt_error:name(Type), " ", holt_error:show(Id, 10)],
        [": ", holt_entity_store:explain(Reason), "; change its state, and repeat the call"]
    ];
why({already_moved, Type}, Types) ->
    Fix = rest(Types, "to finish that, repeat it with the same types and target"),
    ["an earlier call has moved ", holt_error:name(Type), "; ", Fix];
why({serving_members, Nodes}, Types) ->
    Fix = rest(Types, "if the copy is unfinished, stop those nodes and repeat it"),
    ["the new store already serves on ", holt_error:show(Nodes, 20), "; ", Fix];
why(Other, _Types) ->
    [holt_error:show(Other, 20), "; see docs/guides/moving.md"].

-spec rest([module()], Otherwise :: string()) -> unicode:chardata().
rest(Types, Otherwise) ->
    case unmoved(Types) of
        Others when Others =/= [], Others =/= Types -> ["copy ", names(Others), " alone"];
        _NoneOrAll -> Otherwise
    end.

-spec names([module()]) -> unicode:chardata().
names(Types) ->
    lists:join(", ", [holt_error:name(Type) || Type <- lists:sort(Types)]).
