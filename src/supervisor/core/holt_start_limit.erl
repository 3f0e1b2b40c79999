%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which starts may run under the option `max_starts', as a pure data structure.
%%
%% Starts get their turns in the order in which they ask.  A start that waits for another child
%% keeps its turn, or all of them would wait, and then go on at once.  So that other start has to be
%% able to run:
%%
%% <ul>
%% <li>A child that has a record is named by the waiting start, and is <em>exempt</em>.</li>
%% <li>A new child is not known until it has started.  So a first start may use the turn of a start
%%     that waits.</li>
%% </ul>
-module(holt_start_limit).

-export([new/1, ask/4, leave/2, note_wait/2, exempt/3, is_exempt/2, admit/2]).

-export_type([limit/0, kind/0]).

%% A turn lasts so long, since a start that hangs must not keep all others down.  So does an
%% exemption, whose child may never start here.
-define(TURN_MS, 30000).
-define(REVIEW_MS, 500).

-type kind() :: first | again.
%% The monitor of the keeper.
-type ticket() :: reference().
%% A number of the order of arrival comes first.
-type entry() :: {Number :: non_neg_integer(), ticket(), Id :: term()}.

-record(limit, {
    max :: pos_integer(),
    turns = #{} :: #{ticket() => {runs | waits, Id :: term(), Since :: integer()}},
    %% A queue may have the entries of starts that have left it.  They are skipped.
    queues = #{first => queue:new(), again => queue:new()} :: #{kind() => queue:queue(entry())},
    queued = #{} :: #{ticket() => Id :: term()},
    count = 0 :: non_neg_integer(),
    %% The children whose next start needs no turn, and those of their starts that have asked.
    exempt = #{} :: #{Id :: term() => Since :: integer()},
    due = [] :: [ticket()],
    review_at = none :: integer() | none
}).

-opaque limit() :: #limit{}.

-spec new(Max :: pos_integer()) -> limit().
new(Max) ->
    #limit{max = Max}.

-spec ask(ticket(), Id :: term(), kind(), limit()) -> limit().
ask(Ticket, Id, _Kind, #limit{exempt = Exempt, due = Due} = Limit) when is_map_key(Id, Exempt) ->
    Limit#limit{exempt = maps:remove(Id, Exempt), due = [Ticket | Due]};
ask(Ticket, Id, Kind, #limit{queues = Queues, queued = Queued, count = Count} = Limit) ->
    Queue = queue:in({Count, Ticket, Id}, map_get(Kind, Queues)),
    Limit#limit{queues = Queues#{Kind := Queue}, queued = Queued#{Ticket => Id}, count = Count + 1}.

%% @doc Notes that a start has ended, or has been given up before its turn.
-spec leave(ticket(), limit()) -> limit().
leave(Ticket, #limit{turns = Turns, queued = Queued} = Limit) ->
    Limit#limit{turns = maps:remove(Ticket, Turns), queued = maps:remove(Ticket, Queued)}.

%% @doc Notes that the start of this child waits for another child.
-spec note_wait(Id :: term(), limit()) -> limit().
note_wait(Id, #limit{turns = Turns} = Limit) ->
    Note = fun
        (_Ticket, {runs, Of, Since}) when Of =:= Id -> {waits, Id, Since};
        (_Ticket, Turn) -> Turn
    end,
    Limit#limit{turns = maps:map(Note, Turns)}.

%% @doc Lets the start of this child run without a turn, now or when it asks for one.
-spec exempt(Id :: term(), Now :: integer(), limit()) -> limit().
exempt(Id, Now, #limit{queued = Queued, exempt = Exempt, due = Due} = Limit) ->
    case [Ticket || {Ticket, Of} <- maps:to_list(Queued), Of =:= Id] of
        [] -> Limit#limit{exempt = Exempt#{Id => Now}};
        Tickets -> Limit#limit{queued = maps:without(Tickets, Queued), due = Tickets ++ Due}
    end.

-spec is_exempt(Id :: term(), limit()) -> boolean().
is_exempt(Id, #limit{exempt = Exempt}) ->
    is_map_key(Id, Exempt).

%% @doc Returns the starts that may begin now.
-spec admit(Now :: integer(), limit()) -> {[ticket()], limit()}.
admit(Now, #limit{review_at = At} = Limit) when At =:= none; At =< Now ->
    #limit{turns = Turns, exempt = Exempt} = Limit,
    admit(Now, Limit#limit{
        turns = maps:filter(fun(_, {_, _, Since}) -> Now < Since + ?TURN_MS end, Turns),
        exempt = maps:filter(fun(_, Since) -> Now < Since + ?TURN_MS end, Exempt),
        review_at = Now + ?REVIEW_MS
    });
admit(Now, #limit{due = Due} = Limit) ->
    fill(Now, Due, Limit#limit{due = []}).

-spec fill(Now :: integer(), Admitted :: [ticket()], limit()) -> {[ticket()], limit()}.
fill(Now, Admitted, #limit{queues = Queues, queued = Queued, turns = Turns} = Limit) ->
    Heads = [{Head, Kind} || Kind <- with_room(Limit), {value, Head} <- [peek(Kind, Limit)]],
    case lists:sort(Heads) of
        [] ->
            {lists:reverse(Admitted), Limit};
        [{{_Number, Ticket, Id}, Kind} | _] ->
            Shorter = Limit#limit{queues = Queues#{Kind := queue:drop(map_get(Kind, Queues))}},
            case maps:take(Ticket, Queued) of
                {Id, Rest} ->
                    Taken = Shorter#limit{queued = Rest, turns = Turns#{Ticket => {runs, Id, Now}}},
                    fill(Now, [Ticket | Admitted], Taken);
                error ->
                    fill(Now, Admitted, Shorter)
            end
    end.

-spec peek(kind(), limit()) -> {value, entry()} | empty.
peek(Kind, #limit{queues = Queues}) ->
    queue:peek(map_get(Kind, Queues)).

-spec with_room(limit()) -> [kind()].
with_room(#limit{max = Max, turns = Turns}) when map_size(Turns) < Max ->
    [first, again];
with_room(#limit{max = Max, turns = Turns}) ->
    [first || length([runs || {runs, _, _} <- maps:values(Turns)]) < Max].
