%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the waits of the entity types that cannot leave a stopping node from adding up, as on
%% the last node.  The tree stops these one after another.
%%
%% A type's limits count from the turn of the first type, or from the start of the handler or
%% deferred reply if that is later.  Until its turn the type serves as usual, since the processes
%% that stop before it may call it.
%%
%% If a turn takes long, the other types <em>close</em>: they passivate their entities.  Under load
%% each would still find new work to wait for, so during turns they hold back the calls that no
%% entity waits for.  A type whose entities stop promptly will hold up nothing, and opens again.
%% Types that have peers close only after 10 s, since the held calls may time out.
%%
%% A type that has left holds back the same calls.  Renewed long polls would otherwise keep its last
%% entities for twice their time.
%%
%% Casts are held back too once their time is over ({@link holt_outbox:await/2}).  No turn waits for
%% them any more, but each would have to wait for the handler that a backlog has begun last.
-module(holt_entity_closing).

-export([begin_turn/0, has_begun/0]).
%% For the host
-export([close/1, review/2, passivate/2]).
%% For the entities
-export([holds/2]).

%% A passivation that ends within this time is quick.
-define(EARLY_MS, 500).
%% The next type's turn usually begins within this time.
-define(GAP_MS, 100).

-type config() :: holt_entity_config:config().

%% @doc Notes that the tree has begun to stop a type.  The caller is a child of its supervisor.
-spec begin_turn() -> ok.
begin_turn() ->
    ok = holt_entity_running:sweep_soon(),
    {parent, Supervisor} = process_info(self(), parent),
    _Ms = first_ms(began),
    holt_node_facts:put({?MODULE, turn}, Supervisor).

%% @doc Returns whether the node's stop has reached its first type.
-spec has_begun() -> boolean().
has_begun() ->
    holt_node_facts:get({?MODULE, began}) =/= none.

%% @doc Closes a type if it has to, and then returns true.  The host is to passivate its entities.
-spec close(config()) -> boolean().
close(#{name := Type, host := Host, supervisor := Sup}) ->
    IsSlow = holt_deadline:left(first_ms(began) + holt_node_stop:slow_ms()) =:= 0,
    IsLast = holt_placement:takers(Sup) -- [{Sup, node()}] =:= [],
    Closes = IsLast orelse (IsSlow andalso holt_attributes:takes_children(Sup)),
    case Closes andalso holt_node_facts:put_new({?MODULE, closed, Type}, true) of
        true ->
            _ = erlang:send_after(?EARLY_MS, Host, {?MODULE, review}),
            true;
        false ->
            Closes
    end.

%% @doc Opens a type again, unless some of its entities are still stopping.
-spec review(config(), HaveStopped :: boolean()) -> ok.
review(#{name := Type}, true) ->
    holt_node_facts:forget({?MODULE, closed, Type}, true);
%% The time of a `terminate/2' may count only from the sweep that finds it.
review(_Config, false) ->
    holt_entity_running:sweep_soon().

%% @doc Returns whether an entity is to have a call sent again later.  During a turn the tree waits
%% for entities, and so for their helper processes.  Between turns it may wait for any caller, and a
%% deferred reply may wait for one on another node.
-spec holds(module(), Caller :: pid()) -> boolean().
holds(Type, Caller) ->
    IsClosed = holt_node_facts:get({?MODULE, closed, Type}) =:= true,
    (IsClosed orelse has_left(Type)) andalso is_turn(holt_node_facts:get({?MODULE, turn})) andalso
        not holt_entity_context:works_for_entity(Caller).

%% The first turn begins with the node's leave, which may wait for children that call entities.
-spec has_left(module()) -> boolean().
has_left(Type) ->
    holt_node_facts:get({?MODULE, passivation}) =/= none andalso
        holt_entity_leave:is_away(holt_entity_config:find(Type)).

%% The gap counts from the first call that finds the turn ended.
-spec is_turn(Supervisor :: pid() | none) -> boolean().
is_turn(none) ->
    false;
is_turn(Supervisor) ->
    is_process_alive(Supervisor) orelse
        holt_deadline:left(first_ms({ended, Supervisor}) + ?GAP_MS) > 0.

%% Returns when this was first called for an event.
-spec first_ms(Event :: term()) -> integer().
first_ms(Event) ->
    Now = holt_deadline:now_ms(),
    _ = holt_node_facts:put_new({?MODULE, Event}, Now),
    case holt_node_facts:get({?MODULE, Event}) of
        none -> Now;
        Ms -> Ms
    end.

%% @doc Runs the passivation of a type's entities at its turn, with the time for which its limits
%% have been running.
-spec passivate(config(), fun((HadMs :: non_neg_integer()) -> ok)) -> ok.
passivate(#{name := Type}, Passivate) ->
    case holt_node_facts:get({?MODULE, began}) of
        none ->
            Passivate(0);
        Began ->
            Timers = [
                erlang:send_after(?EARLY_MS, Host, {?MODULE, close})
             || #{name := Other, host := Host} <- holt_entity_config:hosted(), Other =/= Type
            ],
            Now = holt_deadline:now_ms(),
            ok = Passivate(max(0, Now - counts_from(Type, Began, first_ms(passivation)))),
            lists:foreach(fun erlang:cancel_timer/1, Timers)
    end.

%% Had this type been the first, it would have waited for its casts before anything else.  The last
%% node waits longer for casts that make progress, and that time counts for the handlers too.
-spec counts_from(module(), BeganMs :: integer(), FirstMs :: integer()) -> integer().
counts_from(Type, Began, First) ->
    AfterCasts = Began + holt_outbox:patience_ms(),
    case holt_outbox:is_awaited(Type) of
        false -> min(First, AfterCasts);
        true -> AfterCasts
    end.
