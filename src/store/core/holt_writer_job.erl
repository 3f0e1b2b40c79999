%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Merges the jobs of one entity, so that they share a write.  A merged job keeps its parts: if
%% the store rejects the row, only separate writes can show which change is the cause.
-module(holt_writer_job).

-export([merge/2, split/1, bytes/1, is_write/1]).

-export_type([author/0]).

-include("holt_writer.hrl").

%% Once the replaced rows take this much, all further changes form one part.
-define(REPLACED_BYTES_MAX, (1 bsl 20)).

%% Whose change a write stores.  A request that may be repeated has a source.  `entity': any request
%% would lead to this row, as with the result of `init/1'.
-type author() :: {request, Source :: term() | none} | entity | several.

-spec merge(Earlier :: #job{}, Later :: #job{} | none) -> #job{}.
merge(Earlier, none) ->
    Earlier;
merge(Earlier, #job{parts = [_ | _] = Parts}) ->
    lists:foldr(fun(Part, Merged) -> merge(Merged, Part) end, Earlier, Parts);
merge(#job{parts = Parts, replaced_bytes = Bytes} = Earlier, Later) ->
    Merged = combine(Earlier, Later),
    case {Parts, is_write(Earlier) andalso is_write(Later)} of
        {[], false} ->
            Merged;
        {[], true} ->
            Merged#job{parts = [Later, Earlier], replaced_bytes = bytes(Earlier)};
        {_, true} when Bytes < ?REPLACED_BYTES_MAX ->
            Merged#job{parts = [Later | Parts], replaced_bytes = Bytes + bytes(Earlier)};
        {[Last | Others], _} ->
            Merged#job{parts = [combine(Last, Later) | Others]}
    end.

%% @doc Returns the parts of a job that has been attempted, in order.  Each is a write.
-spec split(#job{}) -> [#job{}].
split(#job{parts = Parts, class = Class, until = Until, is_patient = IsPatient, doubt = Doubt}) ->
    [
        Part#job{class = Class, until = Until, is_patient = IsPatient, doubt = Doubt, attempts = 1}
     || Part <- lists:reverse(Parts)
    ].

-spec bytes(#job{}) -> non_neg_integer().
bytes(#job{operation = {save, Data, _}}) -> holt_writer_row:bytes(Data);
bytes(_Job) -> 0.

-spec is_write(#job{}) -> boolean().
is_write(#job{operation = {save, _, _}}) -> true;
is_write(#job{operation = Operation}) -> Operation =:= delete.

-spec combine(Earlier :: #job{}, Later :: #job{}) -> #job{}.
combine(Earlier, Later) ->
    Earlier#job{
        operation = covering(Earlier#job.operation, Later#job.operation),
        author = author(Earlier, Later),
        class = urgent(Earlier#job.class, Later#job.class),
        waiters = Later#job.waiters ++ Earlier#job.waiters,
        checkers = Later#job.checkers ++ Earlier#job.checkers,
        until = max(Earlier#job.until, Later#job.until),
        is_patient = Earlier#job.is_patient orelse Later#job.is_patient,
        deadline = later_deadline(Earlier, Later),
        first_save_until = min(Earlier#job.first_save_until, Later#job.first_save_until),
        number = max(Earlier#job.number, Later#job.number),
        changes = Earlier#job.changes + Later#job.changes
    }.

-spec author(Earlier :: #job{}, Later :: #job{}) -> author().
author(Earlier, Later) ->
    case {is_write(Earlier), is_write(Later)} of
        {true, true} -> several;
        {true, false} -> Earlier#job.author;
        {false, _} -> Later#job.author
    end.

%% A check of the token has no change that a refusal could lose.
-spec later_deadline(Earlier :: #job{}, Later :: #job{}) -> integer() | none.
later_deadline(#job{operation = renew}, #job{deadline = Deadline}) -> Deadline;
later_deadline(#job{deadline = Deadline}, #job{operation = renew}) -> Deadline;
later_deadline(#job{deadline = One}, #job{deadline = Other}) when One =:= none; Other =:= none ->
    none;
later_deadline(#job{deadline = One}, #job{deadline = Other}) ->
    max(One, Other).

%% A save or a delete replaces the whole row, and checks the token too.
-spec covering(Earlier :: Operation, Later :: Operation) -> Operation when Operation :: term().
covering(Earlier, Later) when Later =:= none; Later =:= renew -> Earlier;
covering(_Earlier, Later) -> Later.

-spec urgent(Class, Class) -> Class when Class :: holt_writer_lanes:class().
urgent(background, background) -> background;
urgent(_, _) -> call.
