%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Replaces a child whose start keeps failing with one that starts ({@link holt_failing}).
%%
%% If the two have the same id, the old child's keeper tries the new specification, and writes it to
%% the record if it starts.
%%
%% If they only want the same name, that shows when the new start is refused the name.  The old
%% child's keeper is then asked to yield: it hands out its state, and starts nothing for as long as
%% the asking process lives.  That process repeats the start, and on success stops the old child.
%%
%% A keeper serves one replacement at a time, so of concurrent ones only one succeeds.
-module(holt_replacement).

-export([by_id/3, by_name/4]).

%% How long a keeper may be busy with another start, which may be waiting for the caller.
-define(BUSY_MS, 10000).
-define(SPREAD_MS, 2000).

%% @doc Returns the result of the new start, or `kept' if it has not run.
-spec by_id(Name :: atom(), Id :: term(), holt_child:child()) ->
    holt_keeper:started() | ignore | {error, term()} | kept.
by_id(Name, Id, Child) ->
    case is_in_place(Name, Id, Child) andalso ask(Name, Id, {try_spec, holt_child:pack(Child)}) of
        {rejected, Result} -> Result;
        Started when element(1, Started) =:= ok -> Started;
        _ -> kept
    end.

%% A strategy may want the new specification on another member.  The old child goes there first.
-spec is_in_place(Name :: atom(), Id :: term(), holt_child:child()) -> boolean().
is_in_place(Name, Id, Child) ->
    #{distribution := Distribution} = holt_children:config(Name),
    IsChosen = Distribution =:= local orelse holt_distribution:is_module(Distribution),
    case IsChosen andalso holt_distribution:choose(Name, Id, Child, []) of
        false -> true;
        {ok, Member} -> holt_child:is_owner(Name, Id, Member) orelse move(Name, Id, Child, Member);
        {error, _} -> false
    end.

-spec move(Name :: atom(), Id :: term(), holt_child:child(), holt_nif:member()) -> boolean().
move(Name, Id, Child, Member) ->
    ask(Name, Id, {make_way, holt_child:pack(Child), Member}) =:= ok.

%% @doc Repeats a start on this member that was refused the names of these children.  Returns what
%% {@link holt_orders:obey/3} does.
-spec by_name(Name :: atom(), Id :: term(), holt_child:child(), Holders :: [term()]) -> term().
by_name(Name, Id, Child, Holders) ->
    %% The old children go on when this process exits, and it finishes even if the caller does not.
    Replace = fun() -> replace(Name, Id, Child, Holders) end,
    {ok, Answer} = holt_deadline:within(Replace, holt_deadline:timeout_ms(infinity)),
    Answer.

-spec replace(Name :: atom(), Id :: term(), holt_child:child(), Holders :: [term()]) -> term().
replace(Name, Id, Child, Holders) ->
    Yielded = lists:flatmap(fun(Old) -> yield(Name, Old, Child) end, lists:sort(Holders)),
    Origins = [{Old, holt_nif:child_origin(Name, Old)} || {Old, _Move} <- Yielded],
    Request = Child#{
        asked => maps:get(asked, Child, []) ++ Holders,
        replaces => maps:get(replaces, Child, []) ++ Yielded
    },
    case holt_orders:start_here(Name, Id, Request) of
        {done, Started, Seq} when Seq > 0, Yielded =/= [] ->
            %% A member that saw the end before the new record would take the name for free.
            _ = holt_replica:barrier(Name, ?SPREAD_MS),
            lists:foreach(fun({Old, Origin}) -> remove(Name, Old, Origin) end, Origins),
            holt_orders:with_version(Started, Name);
        Answer ->
            Answer
    end.

-spec yield(Name :: atom(), Old, holt_child:child()) -> [{Old, holt_child:move()}].
yield(Name, Old, Child) ->
    Order = {yield, holt_child:pack(maps:without([asked, replaces], Child)), self()},
    case holt_deadline:within(fun() -> ask(Name, Old, Order) end, ?BUSY_MS) of
        {ok, {yielded, Move}} ->
            ok = holt_causal:await(maps:get(versions, Move, #{})),
            [{Old, holt_transfer:load(Name, Old, Move)}];
        _KeptGoneOrLate ->
            []
    end.

%% The old child may have been terminated during the start, and its id used again.
-spec remove(Name :: atom(), Old :: term(), Origin :: term()) -> term().
remove(Name, Old, Origin) ->
    holt_nif:child_origin(Name, Old) =:= Origin andalso holt_orders:give(Name, Old, stop).

%% A keeper behind a relay could not monitor this node's process.
-spec ask(Name :: atom(), Id :: term(), holt_orders:order()) -> term().
ask(Name, Id, Order) ->
    Try = fun() ->
        case is_owner_linked(holt_nif:child_get(Name, Id)) of
            true -> holt_orders:give(Name, Id, Order);
            false -> kept
        end
    end,
    holt_deadline:poll(Try, holt_deadline:new(?BUSY_MS), kept).

-spec is_owner_linked(holt_nif:child() | none | holt_nif:invalid()) -> boolean().
is_owner_linked({_, _, {_, Node}, _, _, _, _}) -> holt_remote:is_linked(Node);
is_owner_linked(_NoOwner) -> false.
