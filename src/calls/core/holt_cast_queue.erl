%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of the casts that wait for one target go next ({@link holt_outbox}).
%%
%% Casts go in the order of their arrival.  If the target has no room for what a cast does, that
%% cast's sender is held: its casts wait aside, in their order, while those of other senders go on.
%% After a pause, the first cast of one held sender is tried again.  If that one passes, all held
%% casts return to the head of the queue.
-module(holt_cast_queue).

-export([new/0, in/2, take/4, put_back/2, hold/3, passed/2, is_held/2, held_since/1, to_list/1]).
-export([bytes/1, heads/1]).

-export_type([queue/0]).

-include("holt_outbox.hrl").

%% The time in which each held sender gets a turn, and the shortest pause between two turns.
-define(BACKOFF, {100, 2, 2000}).
-define(PAUSE_MS_MIN, 100).

%% The casts of a sender in `held' come before any that it still has in `ready'.
-record(casts, {
    ready = queue:new() :: queue:queue(#cast{}),
    held = #{} :: #{pid() => queue:queue(#cast{})},
    turns = queue:new() :: queue:queue(pid()),
    held_since = none :: integer() | none,
    attempts = 0 :: non_neg_integer(),
    next_attempt_ms = 0 :: integer()
}).

-opaque queue() :: #casts{}.

-spec new() -> queue().
new() ->
    #casts{}.

-spec in(#cast{}, queue()) -> queue().
in(Cast, #casts{ready = Ready} = Casts) ->
    Casts#casts{ready = queue:in(Cast, Ready)}.

%% @doc Removes the next batch from a queue that is not empty, or returns how long to wait for one.
%% The casts of a batch have consecutive positions, which new ones get in this series.
-spec take(Bytes :: pos_integer(), Series :: term(), NowMs :: integer(), queue()) ->
    {[#cast{}, ...] | {wait, Ms :: pos_integer()}, queue()}.
take(_Bytes, _Series, Now, #casts{held = Held, next_attempt_ms = Ms} = Casts) when
    map_size(Held) > 0, Ms =< Now
->
    {{value, Sender}, Others} = queue:out(Casts#casts.turns),
    {{value, Cast}, Rest} = queue:out(map_get(Sender, Held)),
    {[Cast], Casts#casts{held = Held#{Sender := Rest}, turns = queue:in(Sender, Others)}};
take(Bytes, Series, Now, Casts) ->
    case out(Casts) of
        {empty, Rest} ->
            {{wait, Rest#casts.next_attempt_ms - Now}, Rest};
        {#cast{message = {?REPEAT, _, _}} = Packed, Rest} ->
            {[Packed], Rest};
        {#cast{position = none} = First, Rest} ->
            Placed = First#cast{position = holt_cast_ticket:first(Series)},
            fill(Bytes - First#cast.bytes, new, [Placed], Rest);
        {First, Rest} ->
            fill(Bytes - First#cast.bytes, placed, [First], Rest)
    end.

%% Only a new series can be extended: the next position of an old one may belong to a held cast.
-spec fill(Bytes :: integer(), new | placed, Taken :: [#cast{}, ...], queue()) ->
    {[#cast{}, ...], queue()}.
fill(Bytes, _Series, Taken, Casts) when Bytes =< 0 ->
    {lists:reverse(Taken), Casts};
fill(Bytes, Series, [Last | _] = Taken, Casts) ->
    Position = holt_cast_ticket:next(Last#cast.position),
    case out(Casts) of
        {empty, Rest} ->
            {lists:reverse(Taken), Rest};
        {#cast{message = {?REPEAT, _, _}} = Packed, Rest} ->
            {lists:reverse(Taken), put_back([Packed], Rest)};
        {#cast{position = Its} = Cast, Rest} when Its =:= Position; Its =:= none, Series =:= new ->
            fill(Bytes - Cast#cast.bytes, Series, [Cast#cast{position = Position} | Taken], Rest);
        {Cast, Rest} ->
            {lists:reverse(Taken), put_back([Cast], Rest)}
    end.

%% Removes the first cast whose sender is not held, and puts those before it aside.
-spec out(queue()) -> {#cast{} | empty, queue()}.
out(#casts{ready = Ready, held = Held} = Casts) ->
    case queue:out(Ready) of
        {{value, #cast{sender = Sender} = Cast}, Rest} when is_map_key(Sender, Held) ->
            Longer = queue:in(Cast, map_get(Sender, Held)),
            out(Casts#casts{ready = Rest, held = Held#{Sender := Longer}});
        {{value, Cast}, Rest} ->
            {Cast, Casts#casts{ready = Rest}};
        {empty, _} ->
            {empty, Casts}
    end.

%% @doc Returns the rest of the last batch to where it was taken from.
-spec put_back([#cast{}], queue()) -> queue().
put_back(Unsent, Casts) ->
    lists:foldr(fun prepend/2, Casts, Unsent).

-spec prepend(#cast{}, queue()) -> queue().
prepend(#cast{sender = Sender} = Cast, #casts{held = Held} = Casts) when is_map_key(Sender, Held) ->
    Casts#casts{held = Held#{Sender := queue:in_r(Cast, map_get(Sender, Held))}};
prepend(Cast, #casts{ready = Ready} = Casts) ->
    Casts#casts{ready = queue:in_r(Cast, Ready)}.

%% @doc Holds the sender of the next cast, which the target has refused.  Its batch is back in the
%% queue.
-spec hold(Sender :: pid(), NowMs :: integer(), queue()) -> queue().
hold(Sender, Now, #casts{held = Held} = Casts) when is_map_key(Sender, Held) ->
    pause(Now, Casts);
hold(Sender, Now, #casts{ready = Ready, held = Held, turns = Turns} = Casts) ->
    {{value, #cast{sender = Sender} = Cast}, Rest} = queue:out(Ready),
    Next = Casts#casts{
        ready = Rest,
        held = Held#{Sender => queue:from_list([Cast])},
        turns = queue:in(Sender, Turns)
    },
    case Casts#casts.held_since of
        none -> pause(Now, Next#casts{held_since = Now});
        _Earlier -> Next
    end.

-spec pause(NowMs :: integer(), queue()) -> queue().
pause(Now, #casts{held = Held, attempts = Attempts} = Casts) ->
    Ms = max(?PAUSE_MS_MIN, holt_backoff:pause(Attempts, ?BACKOFF) div map_size(Held)),
    Casts#casts{attempts = Attempts + 1, next_attempt_ms = Now + Ms}.

%% @doc Notes that a cast of this sender has left the queue for good.
-spec passed(Sender :: pid(), queue()) -> queue().
passed(Sender, #casts{held = Held} = Casts) when is_map_key(Sender, Held) ->
    #casts{ready = queue:from_list(to_list(Casts))};
passed(_Sender, Casts) ->
    Casts.

-spec is_held(Sender :: pid(), queue()) -> boolean().
is_held(Sender, #casts{held = Held}) ->
    is_map_key(Sender, Held).

%% @doc Returns since when senders have been held without any of their casts passing.
-spec held_since(queue()) -> Ms :: integer() | none.
held_since(#casts{held_since = Ms}) ->
    Ms.

%% @doc Returns the next cast, and that of the held sender whose turn is next.
-spec heads(queue()) -> [#cast{}].
heads(#casts{ready = Ready, held = Held, turns = Turns}) ->
    Aside = [map_get(Sender, Held) || {value, Sender} <- [queue:peek(Turns)]],
    [Cast || Queue <- [Ready | Aside], {value, Cast} <- [queue:peek(Queue)]].

-spec to_list(queue()) -> [#cast{}].
to_list(#casts{ready = Ready, held = Held}) ->
    Aside = lists:flatmap(fun queue:to_list/1, maps:values(Held)),
    lists:keysort(#cast.number, Aside) ++ queue:to_list(Ready).

-spec bytes([#cast{}]) -> non_neg_integer().
bytes(Casts) ->
    lists:sum([Bytes || #cast{bytes = Bytes} <- Casts]).
