%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads an exit reason as an OTP supervisor does.
-module(holt_exit_reason).

-export([is_orderly/1, is_restarted/2, kind/1]).

%% @doc Returns whether a process that exits for this reason has finished or was stopped, as opposed
%% to having crashed.
-spec is_orderly(Reason :: term()) -> boolean().
is_orderly(normal) -> true;
is_orderly(shutdown) -> true;
is_orderly({shutdown, _}) -> true;
is_orderly(_) -> false.

%% @doc Returns whether a child with this restart type starts again after such an exit.
-spec is_restarted(permanent | transient | temporary, Reason :: term()) -> boolean().
is_restarted(permanent, _) -> true;
is_restarted(temporary, _) -> false;
is_restarted(transient, Reason) -> not is_orderly(Reason).

%% @doc Returns the kind of error, without any data that the reason may quote.
-spec kind(Reason :: term()) -> atom().
kind(Reason) when is_atom(Reason) -> Reason;
kind(#{'__exception__' := true, '__struct__' := Error}) -> Error;
kind(Reason) when tuple_size(Reason) > 0 -> kind(element(1, Reason));
kind(_Other) -> hidden.
