%% SPDX-License-Identifier: Apache-2.0
%% An entity that stores euros.  Release 2 has cents in memory.
-module(shop_purse).

-export([release/0, init/1, handle_call/3]).

-ifndef(RELEASE).
-define(RELEASE, 1).
-endif.

-if(?RELEASE =:= 1).
handle_call(add_euro, _From, Euros) -> {reply, {100 * (Euros + 1), self()}, Euros + 1}.
-else.
-export([code_change/3, dump/1, load/1]).

handle_call(add_euro, _From, Cents) -> {reply, {Cents + 100, self()}, Cents + 100}.

code_change({down, _}, Cents, []) -> {ok, dump(Cents)};
code_change(_Old, Euros, []) -> {ok, load(Euros)}.

dump(Cents) -> Cents div 100.

load(Euros) -> 100 * Euros.
-endif.

release() -> ?RELEASE.

init(_Id) -> {ok, 0}.
