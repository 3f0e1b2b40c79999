%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a process sleep until the change that it waits for.
%%
%% A waiter enters its topics in a table and then checks its condition.  The process that makes a
%% change does so first, and then wakes the topic's waiters.  So one of the two sees the other.
%%
%% The names and records of an instance change in native code.  A process that reads the instance's
%% change log announces them, and does so only for {@link follow_ms/0} after a waiter has asked.
-module(holt_wait).

-export([new_table/0, sweep/0]).
%% For waiters
-export([until/4, await/3, rest/3, subscribe/2, unsubscribe/2]).
%% For the processes that announce changes
-export([wake/2, wake_all/1, wake_changed/2, follow_ms/0]).

-export_type([topic/0]).

%% A scope is the name of an instance, or of the module that announces.  `Reader' is the registered
%% name of the process that gets the cast `follow'.
-type topic() ::
    {Scope :: atom(), Key :: term()} | {Scope :: atom(), Key :: term(), Reader :: atom()}.

%% A waiter checks again after this time at the latest, in case the announcer has crashed.
-define(CHECK_MS, 1000).
%% A subscription is lost if the application restarts.
-define(RESUBSCRIBE_MS, 60000).
%% Nothing is announced while the application is stopped.
-define(NO_TABLE_MS, 20).

%% @doc Creates the table for the calling process.  A row is `{{Scope, Key, Alias}, Waiter}'.
-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set, {write_concurrency, true}]),
    ok.

%% @doc Deletes the rows of waiters that were killed.
-spec sweep() -> ok.
sweep() ->
    Dead = [Key || {Key, Waiter} <- ets:tab2list(?MODULE), not is_process_alive(Waiter)],
    delete(Dead).

%% @doc Calls `Try' after each change while it returns `again'.  Returns `Late' at the deadline.
-spec until([topic()], fun(() -> again | term()), holt_deadline:deadline(), term()) -> term().
until(Topics, Try, Deadline, Late) ->
    case Try() of
        again -> keep_trying(Topics, Try, Deadline, Late);
        Result -> Result
    end.

-spec keep_trying([topic()], fun(() -> term()), holt_deadline:deadline(), term()) -> term().
keep_trying(Topics, Try, Deadline, Late) ->
    Ms = holt_deadline:left(Deadline),
    case await(Topics, Try, Ms) of
        again when Ms > 0 -> keep_trying(Topics, Try, Deadline, Late);
        again -> Late;
        Result -> Result
    end.

%% @doc Returns the result of `Try'.  If that is `again', first sleeps until a topic has changed,
%% for at most `Ms'.  It may wake earlier.
-spec await([topic()], Try :: fun(() -> again | term()), Ms :: non_neg_integer()) -> term().
await(Topics, Try, Ms) ->
    rest(Topics, Try, min(Ms, ?CHECK_MS)).

%% @doc Like {@link await/3}, for a caller that loses nothing but this time if it is not woken.
-spec rest([topic()], Try :: fun(() -> again | term()), Ms :: non_neg_integer()) -> term().
rest(Topics, Try, Ms) ->
    Alias = alias([reply]),
    Keys = [{element(1, Topic), element(2, Topic), Alias} || Topic <- Topics],
    MaxMs = insert(Keys, ?RESUBSCRIBE_MS),
    _ = [gen_server:cast(Reader, follow) || {_, _, Reader} <- Topics],
    try Try() of
        again ->
            receive
                {Alias, changed} -> again
            after min(Ms, MaxMs) -> again
            end;
        Result ->
            Result
    after
        leave(Alias, Keys)
    end.

%% @doc Has the next change of a topic send `{Alias, changed}', and returns how long the caller may
%% sleep.  It is for a caller that also waits for messages of its own, maybe for hours.  Those have
%% the same alias, since a wait for two references would scan the whole mailbox.  In the end the
%% caller unsubscribes, deactivates its alias, and flushes that message.
-spec subscribe({Scope :: atom(), Key :: term()}, Alias :: reference()) -> Ms :: pos_integer().
subscribe({Scope, Key}, Alias) ->
    insert([{Scope, Key, Alias}], ?RESUBSCRIBE_MS).

-spec unsubscribe({Scope :: atom(), Key :: term()}, Alias :: reference()) -> ok.
unsubscribe({Scope, Key}, Alias) ->
    delete([{Scope, Key, Alias}]).

-spec leave(reference(), Keys :: [tuple()]) -> ok.
leave(Alias, Keys) ->
    _ = unalias(Alias),
    ok = delete(Keys),
    receive
        {Alias, changed} -> ok
    after 0 -> ok
    end.

%% Returns how long the caller may sleep.
-spec insert(Keys :: [tuple()], Ms :: pos_integer()) -> pos_integer().
insert(Keys, Ms) ->
    try lists:foreach(fun(Key) -> ets:insert(?MODULE, {Key, self()}) end, Keys) of
        ok -> Ms
    catch
        error:badarg -> ?NO_TABLE_MS
    end.

-spec delete(Keys :: [tuple()]) -> ok.
delete(Keys) ->
    try
        lists:foreach(fun(Key) -> ets:delete(?MODULE, Key) end, Keys)
    catch
        error:badarg -> ok
    end.

%% @doc Wakes the waiters of one topic.
-spec wake(Scope :: atom(), Key :: term()) -> ok.
wake(Scope, Key) ->
    try
        %% A number sorts before every alias.
        lists:foreach(fun wake_row/1, rows_after({Scope, Key, 0}))
    catch
        error:badarg -> ok
    end.

-spec rows_after(tuple()) -> [tuple()].
rows_after({Scope, Key, _} = Previous) ->
    case ets:next(?MODULE, Previous) of
        {Scope, Same, _} = Next when Same == Key -> [Next | rows_after(Next)];
        _ -> []
    end.

%% @doc Wakes the waiters of all topics in a scope.
-spec wake_all(Scope :: atom()) -> ok.
wake_all(Scope) ->
    try
        lists:foreach(fun wake_row/1, ets:select(?MODULE, in_scope(Scope)))
    catch
        error:badarg -> ok
    end.

%% @doc Wakes the waiters of the keys that these changes of an instance concern.  A member comes and
%% goes with all its keys.
-spec wake_changed(Instance :: atom(), [holt_nif:change()]) -> ok.
wake_changed(Instance, Changes) ->
    case has_waiters(Instance) of
        true ->
            case lists:all(fun(Change) -> tuple_size(Change) =:= 6 end, Changes) of
                true -> lists:foreach(fun(Of) -> wake(Instance, element(3, Of)) end, Changes);
                false -> wake_all(Instance)
            end;
        false ->
            ok
    end.

-spec has_waiters(Scope :: atom()) -> boolean().
has_waiters(Scope) ->
    try
        ets:select(?MODULE, in_scope(Scope), 1) =/= '$end_of_table'
    catch
        error:badarg -> false
    end.

-spec in_scope(Scope :: atom()) -> ets:match_spec().
in_scope(Scope) ->
    [{{{Scope, '_', '_'}, '_'}, [], [{element, 1, '$_'}]}].

%% The row goes first, since the waiter may enter the same one again as soon as it wakes.
-spec wake_row(Key :: tuple()) -> term().
wake_row({_, _, Alias} = Key) ->
    true = ets:delete(?MODULE, Key),
    Alias ! {Alias, changed}.

%% @doc Returns how long a reader announces changes after `follow'.  A waiter asks again in time.
-spec follow_ms() -> pos_integer().
follow_ms() ->
    2 * ?CHECK_MS.
