%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a new queue of {@link holt_outbox} gets its first courier.  A queue that waits
%% is only data, but one under way has a courier, and a target that is awake.
%%
%% The targets of one <em>route</em> wait for the same things on their way, such as a store.  Each
%% route has a window of queues that are under way, and the others wait for a slot in it.  The
%% senders take turns, so a loop of casts is ahead of another sender by one cast at most.
%%
%% A queue that is emptied frees its slot.  One whose target is slow or broken has to do so too, and
%% a <em>pacer</em> tells the two apart.  That process follows the queues in the window through all
%% that they share.  Those that remain when it returns wait for their own targets, so they leave the
%% window and go on outside it.
-module(holt_cast_window).

-export([new/0, opened/4, added/4, hurry/3, closed/3, paced/2]).

-export_type([windows/0, effect/0]).

-define(SIZE, 512).

-type route() :: term().
-type target() :: term().
-type sender() :: term().
%% After `pace', {@link paced/2} must follow.
-type effect() :: {start, target()} | {pace, route()}.

-record(window, {
    %% The queues with a slot: those that the pacer follows, and those that have begun after it.
    followed = none :: #{target() => []} | none,
    later = #{} :: #{target() => []},
    %% The queues without one, each with its latest sender.
    waiting = #{} :: #{target() => sender()},
    %% A queue is in the line of each of its senders, and is skipped once it has begun.
    lines = #{} :: #{sender() => queue:queue(target())},
    turns = queue:new() :: queue:queue(sender())
}).

-opaque windows() :: #{route() => #window{}}.

-spec new() -> windows().
new() ->
    #{}.

%% @doc Takes the first cast of a queue.
-spec opened(route(), target(), sender(), windows()) -> {[effect()], windows()}.
opened(Route, Target, Sender, Windows) ->
    Window = maps:get(Route, Windows, #window{}),
    case has_slot(Window) of
        true -> proceed(Route, [{start, Target}], give_slot(Target, Window), Windows);
        false -> {[], Windows#{Route := join(Target, Sender, Window)}}
    end.

%% @doc Takes a further cast of a queue that waits.
-spec added(route(), target(), sender(), windows()) -> {[effect()], windows()}.
added(Route, Target, Sender, Windows) ->
    case map_get(Route, Windows) of
        #window{waiting = #{Target := Sender}} -> {[], Windows};
        Window -> {[], Windows#{Route := join(Target, Sender, Window)}}
    end.

%% @doc Starts a queue that waits, outside the window.
-spec hurry(route(), target(), windows()) -> {[effect()], windows()}.
hurry(Route, Target, Windows) ->
    proceed(Route, [{start, Target}], stop_waiting(Target, map_get(Route, Windows)), Windows).

%% @doc Notes that a queue which has begun is empty.
-spec closed(route(), target(), windows()) -> {[effect()], windows()}.
closed(Route, Target, Windows) ->
    #window{followed = Followed, later = Later} = Window = maps:get(Route, Windows, #window{}),
    Freed = Window#window{followed = without(Target, Followed), later = maps:remove(Target, Later)},
    proceed(Route, [], Freed, Windows).

-spec without(target(), Followed) -> Followed when Followed :: #{target() => []} | none.
without(_Target, none) -> none;
without(Target, Followed) -> maps:remove(Target, Followed).

%% @doc Notes that the pacer has returned.
-spec paced(route(), windows()) -> {[effect()], windows()}.
paced(Route, Windows) ->
    proceed(Route, [], (map_get(Route, Windows))#window{followed = none}, Windows).

%% The pacer leaves when half of the slots are taken, so that slow targets alone never fill them.
-spec proceed(route(), Reversed :: [effect()], #window{}, windows()) -> {[effect()], windows()}.
proceed(Route, Effects, #window{followed = Followed, later = Later} = Window, Windows) ->
    case map_size(Window#window.waiting) > 0 andalso has_slot(Window) of
        true ->
            {Target, Shorter} = next(Window),
            proceed(Route, [{start, Target} | Effects], give_slot(Target, Shorter), Windows);
        false when Followed =:= none, map_size(Later) >= ?SIZE div 2 ->
            Paced = Window#window{followed = Later, later = #{}},
            {lists:reverse(Effects, [{pace, Route}]), Windows#{Route => Paced}};
        false when Followed =:= none, map_size(Later) =:= 0 ->
            {lists:reverse(Effects), maps:remove(Route, Windows)};
        false ->
            {lists:reverse(Effects), Windows#{Route => Window}}
    end.

-spec has_slot(#window{}) -> boolean().
has_slot(#window{followed = none, later = Later}) ->
    map_size(Later) < ?SIZE;
has_slot(#window{followed = Followed, later = Later}) ->
    map_size(Followed) + map_size(Later) < ?SIZE.

-spec give_slot(target(), #window{}) -> #window{}.
give_slot(Target, #window{later = Later} = Window) ->
    Window#window{later = Later#{Target => []}}.

%%--------------------------------------------------------------------
%% The lines

-spec join(target(), sender(), #window{}) -> #window{}.
join(Target, Sender, #window{waiting = Waiting, lines = Lines, turns = Turns} = Window) ->
    Joined = Window#window{waiting = Waiting#{Target => Sender}},
    case Lines of
        #{Sender := Line} ->
            Joined#window{lines = Lines#{Sender := queue:in(Target, Line)}};
        #{} ->
            Line = queue:from_list([Target]),
            Joined#window{lines = Lines#{Sender => Line}, turns = queue:in(Sender, Turns)}
    end.

-spec next(#window{}) -> {target(), #window{}}.
next(#window{waiting = Waiting, lines = Lines, turns = Turns} = Window) ->
    {{value, Sender}, Others} = queue:out(Turns),
    case queue:out(map_get(Sender, Lines)) of
        {empty, _} ->
            next(Window#window{lines = maps:remove(Sender, Lines), turns = Others});
        {{value, Target}, Rest} when is_map_key(Target, Waiting) ->
            Next = Window#window{lines = Lines#{Sender := Rest}, turns = queue:in(Sender, Others)},
            {Target, stop_waiting(Target, Next)};
        {{value, _Begun}, Rest} ->
            next(Window#window{lines = Lines#{Sender := Rest}})
    end.

-spec stop_waiting(target(), #window{}) -> #window{}.
stop_waiting(Target, #window{waiting = Waiting} = Window) ->
    case maps:remove(Target, Waiting) of
        None when map_size(None) =:= 0 ->
            Window#window{waiting = None, lines = #{}, turns = queue:new()};
        Others ->
            Window#window{waiting = Others}
    end.
