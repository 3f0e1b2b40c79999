%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the results of statements to the store's {@link holt_store_monitor}, and its findings
%% to their readers.  The monitor gets only a result that it awaits, so a busy or a failing store
%% does not fill its mailbox.
-module(holt_store_evidence).

-export([note/3, last/1, takes_own_id/1]).
%% For the monitor
-export([publish/3, withdraw/1]).

-export_type([finding/0]).

-type store() :: holt_entity_store:store().
%% The error of the last check, until the node is able and has no doubt.  `none' before the first.
-type finding() :: ok | {error, Reason :: term()} | none.

%% @doc Takes the results of one statement.
-spec note(store(), holt_writer_lanes:work(), [holt_entity_store:result()]) -> ok.
note(Store, Operation, Results) ->
    _ = Operation =:= acquire andalso report_hidden_rows(Store, Results),
    %% A load without an answer may yet run, and take the token of its entity's next copy.
    _ =
        Operation =:= acquire andalso holt_store_error:cause(hd(Results)) =:= outage andalso
            holt_entity_store:doubt_tokens(Store),
    _ =
        Operation =:= save andalso shows(ok, save, Results) andalso
            holt_store_outage:succeeded(Store, entity),
    case holt_node_facts:get({?MODULE, holt_entity_store:monitor(Store)}) of
        {Monitor, any, _Finding, _Question} ->
            ok = send_if(shows(ok, Operation, Results), Monitor, ok),
            send_if(shows(error, Operation, Results), Monitor, error);
        {Monitor, Awaited, _Finding, _Question} when Awaited =/= nothing ->
            send_if(shows(Awaited, Operation, Results), Monitor, Awaited);
        _NotAwaited ->
            ok
    end.

%% holt_store_check then looks at the table again.
-spec report_hidden_rows(store(), [holt_entity_store:result()]) -> ok.
report_hidden_rows(Store, Results) ->
    case [Table || {rejected, {rows_hidden, Table}} <- Results] of
        [] -> ok;
        [_ | _] -> gen_server:cast(holt_entity_store:checker(Store), doubt)
    end.

-spec shows(ok | error, holt_writer_lanes:work(), [holt_entity_store:result()]) -> boolean().
shows(ok, Operation, Results) ->
    (Operation =:= acquire orelse Operation =:= save) andalso lists:any(fun is_success/1, Results);
shows(error, _Operation, Results) ->
    lists:all(fun is_failure/1, Results).

-spec send_if(boolean(), Monitor :: pid(), ok | error) -> ok.
send_if(true, Monitor, Result) -> gen_server:cast(Monitor, {observed, Result});
send_if(false, _Monitor, _Result) -> ok.

-spec is_success(holt_entity_store:result()) -> boolean().
is_success(Result) ->
    is_tuple(Result) andalso element(1, Result) =:= ok.

-spec is_failure(holt_entity_store:result()) -> boolean().
is_failure(Result) ->
    lists:member(holt_store_error:cause(Result), [refusal, outage]).

-spec last(store()) -> finding().
last(Store) ->
    case holt_node_facts:get({?MODULE, holt_entity_store:monitor(Store)}) of
        {_Monitor, _Awaited, Finding, _Question} -> Finding;
        none -> none
    end.

%% @doc Returns false for a store that has refused holt's own id, or is not checked, as in a test.
-spec takes_own_id(store()) -> boolean().
takes_own_id(Store) ->
    case holt_node_facts:get({?MODULE, holt_entity_store:monitor(Store)}) of
        {_Monitor, _Awaited, _Finding, Question} -> Question =/= read;
        none -> false
    end.

-spec publish(Name :: atom(), holt_store_health:health(), finding()) -> ok.
publish(Name, Health, Finding) ->
    Fact = {self(), holt_store_health:awaits(Health), Finding, holt_store_health:question(Health)},
    holt_node_facts:put({?MODULE, Name}, Fact).

-spec withdraw(Name :: atom()) -> ok.
withdraw(Name) ->
    holt_node_facts:put({?MODULE, Name}, none).
