%% SPDX-License-Identifier: Apache-2.0
%% A server whose balance is in euros in release 1, and in cents in release 2.
-module(shop_till).

-export([child_spec/1, start_link/0, release/0, init/1, handle_call/3]).

-ifndef(RELEASE).
-define(RELEASE, 1).
-endif.

-if(?RELEASE =:= 1).
handle_call(add_euro, _From, Euros) -> {reply, {100 * (Euros + 1), self()}, Euros + 1}.
-else.
-export([code_change/3]).

handle_call(add_euro, _From, Cents) -> {reply, {Cents + 100, self()}, Cents + 100}.

code_change({down, _}, Cents, []) -> {ok, Cents div 100};
code_change(_Old, Euros, []) -> {ok, 100 * Euros}.
-endif.

child_spec(Id) -> #{id => Id, start => {?MODULE, start_link, []}}.

start_link() -> gen_server:start_link(?MODULE, [], []).

release() -> ?RELEASE.

init([]) -> {ok, 0}.
