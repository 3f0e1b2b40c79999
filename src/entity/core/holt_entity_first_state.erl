%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a type with `save_init' stores the result of `init/1'.
%%
%% Only a call or a cast that reaches its handler asks for an entity.  An alarm, a repair or a
%% repeat of a request that is done must not bring a deleted row back.  The first state is stored
%% with the result of that handler, so a new entity costs one write.  It is stored earlier only if
%% `init/1' lets it out by itself, in a cast or a continuation.
-module(holt_entity_first_state).

-export([is_unsaved/1, with_save/3]).

-include("holt_entity_machine.hrl").

%% @doc Returns whether the type stores first states, and the entity has one that is not stored.
-spec is_unsaved(#machine{}) -> boolean().
is_unsaved(#machine{config = #{rarely_read := #{save_init := true}}, state = State}) ->
    State =/= none andalso is_map_key(blank, map_get(marks, holt_entity_state:row(State)));
is_unsaved(_Machine) ->
    false.

%% @doc Adds the action `save' to a callback's outcome, if that has to store the first state.
-spec with_save(#outcome{}, #request{}, #machine{}) -> #outcome{}.
with_save(#outcome{actions = Actions, is_deleted = IsDeleted} = Outcome, Request, Machine) ->
    case is_unsaved(Machine) andalso not IsDeleted andalso shows(Outcome, Request, Machine) of
        true -> Outcome#outcome{actions = [save | Actions]};
        false -> Outcome
    end.

%% While `init/1' runs, the request that has started the entity waits on the agenda.
-spec shows(#outcome{}, #request{}, #machine{}) -> boolean().
shows(#outcome{casts = Casts, actions = Actions}, #request{operation = init}, Machine) ->
    #machine{agenda = Agenda, state = State} = Machine,
    IsNew = fun
        (#request{ticket = Ticket} = Request) ->
            has_handler(Request) andalso holt_entity_state:receipt(Ticket, State) =:= new;
        (_Task) ->
            false
    end,
    HasEffects = map_size(Casts) > 0 orelse lists:keymember(continue, 1, Actions),
    HasEffects andalso lists:any(IsNew, Agenda);
shows(_Outcome, Request, _Machine) ->
    has_handler(Request).

-spec has_handler(#request{}) -> boolean().
has_handler(#request{operation = {call, _}}) -> true;
has_handler(#request{batch = Batch}) -> Batch =/= none.
