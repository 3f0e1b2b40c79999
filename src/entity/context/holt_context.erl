%% SPDX-License-Identifier: Apache-2.0
%% @doc A behaviour for carrying a sender's context, such as a request id, to an entity's handlers.
%%
%% An entity type lists its context modules in the option `context', each as `Module' or as
%% `{Module, Options}'. holt has {@link holt_context_logger} and {@link holt_context_opentelemetry}.
%%
%% ```
%%   -module(locale_context).
%%   -behaviour(holt_context).
%%   -export([capture/1, restore/3, reset/2]).
%%
%%   capture(_Options) -> {ok, get(locale)}.
%%   restore(Locale, _Handler, _Options) -> put(locale, Locale).
%%   reset(Before, _Result) -> put(locale, Before).
%% '''
%%
%% == Callbacks ==
%%
%% <ul>
%% <li>`capture(Options)' runs in the process that calls or casts, and after a handler that has
%%     returned a continuation. It returns `{ok, Term}' or `none'. The term may take 2,048 bytes
%%     when encoded, and is stored with a stored cast.</li>
%% <li>`capture_alarm(Options)' is optional. It runs in the entity, in place of `capture/1', before
%%     the handler of an alarm, which has no sender.</li>
%% <li>`restore(Term, Handler, Options)' runs in the entity before the handler, unless nothing was
%%     captured. It returns what `reset/2' needs.</li>
%% <li>`reset(Restored, Result)' runs after the handler, and after the log of its failure.</li>
%% <li>`saved(Term, Save)' is optional, and runs once the save of the handler's change has succeeded
%%     or failed. The term was captured while the handler's context was in place.</li>
%% </ul>
%%
%% If a callback raises, or a term is too large, holt logs that and the request goes on without it.
-module(holt_context).

-compile({parse_transform, holt_doc}).

-export_type([handler/0, save/0]).

-type handler() :: #{name := module(), id := term(), callback := atom()}.
%% The entity's type and id, and the callback that is about to run.

-type save() :: #{
    name := module(),
    id := term(),
    result := ok | {error, Why :: term()},
    start_time := integer(),
    duration := integer()
}.
%% The write of a change. Its times are monotonic, in native units.

-callback capture(Options :: term()) -> {ok, Term :: term()} | none.
-callback capture_alarm(Options :: term()) -> {ok, Term :: term()} | none.
-callback restore(Term :: term(), handler(), Options :: term()) -> Restored :: term().
-callback reset(Restored :: term(), Result :: ok | {error, Why :: term()}) -> term().
-callback saved(Term :: term(), save()) -> term().

-optional_callbacks([capture_alarm/1, saved/2]).
