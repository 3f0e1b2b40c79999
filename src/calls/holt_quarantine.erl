%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells from the local record whether a child is in quarantine, and logs the requests that
%% time out on such a child.  Their exit reason is that of any other timeout.
-module(holt_quarantine).

-export([shows/2, log_timeout/1]).

%% @doc `or_backoff': the record of a child whose handed-over state is waiting shows only that its
%% start has failed.
-spec shows(Supervisor :: atom(), Id :: term()) -> yes | or_backoff | no.
shows(Sup, Id) ->
    case holt_child:read(Sup, Id) of
        {absent, _, _} -> no;
        {_, quarantined, _} -> yes;
        {_, {moving, #{failed := _}}, _} -> or_backoff;
        _ -> no
    end.

%% @doc To be called when a request has not found a process in time.
-spec log_timeout(holt_target:target()) -> ok.
log_timeout(Target) ->
    _ = [
        holt_reports:child(Sup, Id, {timed_out, Shown, Name}, #{})
     || {Sup, Id, Name} <- children(Target), Shown <- [shows(Sup, Id)], Shown =/= no
    ],
    ok.

%% A singleton is the child of a supervisor of its own.  An entity has no quarantine.
-spec children(holt_target:target()) -> [{Supervisor :: atom(), Id :: term(), Name :: term()}].
children({holt_target_process, Address}) ->
    Name = element(tuple_size(Address), Address),
    [{element(2, Address), Id, Name} || Id <- holt_lookup:owners(Address)];
children({Kind, Id}) ->
    [{Kind:instance(Id), Id, Id} || not Kind:confirms_casts()].
