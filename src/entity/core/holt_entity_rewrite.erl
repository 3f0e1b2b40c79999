%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How {@link holt_entity_machine} stores its state in the current version, for
%% {@link holt_entity_migration}.
%%
%% It runs no callback.  A restored entity has migrated its row already, and a dormant one takes the
%% state from the request.  So no later write of this copy has the old version.
-module(holt_entity_rewrite).

-export([run/2]).

-export_type([rewrite/0, reply/0]).

-include("holt_entity_machine.hrl").

-type versioned() :: {Version :: non_neg_integer(), Dumped :: term()}.
-type rewrite() :: #{from := versioned(), to := versioned(), fields := holt_entity_state:fields()}.
%% `changed': older code has stored another state since the caller read it.
-type reply() :: {done | changed, IsStopping :: boolean()}.

%% @doc A dormant entity without other work stops afterwards.
-spec run(#request{}, #machine{}) -> #machine{}.
run(#request{operation = {rewrite, Rewrite}} = Request, #machine{state = Before} = Machine) ->
    #{to := {Wanted, _}} = Rewrite,
    State = take(Rewrite, Before),
    IsStopping =
        not (holt_entity_state:is_restored(State) orelse holt_entity_idle:is_busy(Machine)),
    Next =
        case holt_entity_state:row(State) of
            #{marks := #{blank := true}} -> answer({done, IsStopping}, Request, Machine);
            #{version := Own} when Own < Wanted -> answer({changed, IsStopping}, Request, Machine);
            #{} -> save({done, IsStopping}, Request, Machine#machine{state = State})
        end,
    case IsStopping of
        true -> holt_entity_stop:stop({shutdown, idle}, Next);
        false -> Next
    end.

-spec take(rewrite(), State) -> State when State :: holt_entity_state:state().
take(#{from := From, to := {Version, Dumped}, fields := Fields}, State) ->
    case holt_entity_state:is_restored(State) orelse holt_entity_state:row(State) of
        #{version := Own, state := Stored} when {Own, Stored} =:= From ->
            holt_entity_state:set_fields(Fields, holt_entity_state:fill(Dumped, Version, State));
        _RestoredOrChanged ->
            State
    end.

%% Only the copy that has the token knows what is stored.
-spec answer(reply(), #request{}, #machine{}) -> #machine{}.
answer(Reply, Request, Machine) ->
    Waiters = holt_entity_effects:waiter(Request, Reply, read, Machine),
    holt_entity_effects:answer(Waiters, [], Request#request{confirm = true}, Machine).

%% A state that was stored without `expire_ms' does not begin to expire with this write.
-spec save(reply(), #request{}, #machine{}) -> #machine{}.
save(Reply, Request, #machine{config = Config, state = State} = Machine) ->
    Used =
        case holt_entity_state:row(State) of
            #{marks := #{changed := _}} -> Config;
            #{} -> Config#{expire_ms := infinity}
        end,
    Waiters = holt_entity_effects:waiter(Request, Reply, change, Machine),
    Saved = holt_entity_streams:save_again(Waiters, [], Request, Machine#machine{config = Used}),
    Saved#machine{config = Config}.
