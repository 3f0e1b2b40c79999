%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs an API function for an instance that is given by its name, by `{Name, Node}' or by the
%% pid of its root process.
-module(holt_address).

-export([on/4, on/5]).

-export_type([address/0]).

-type address() :: atom() | {Name :: atom(), node()} | pid().
%% The public function, and its arguments after the instance.
-type call() :: {module(), Function :: atom(), [term()]}.

%% How long the node of a root process has to return its name.
-define(NAME_MS, 5000).

%% @doc Calls `Local' with the name of a local instance, or makes the call on the instance's node.
-spec on(address() | term(), call(), Local :: fun((atom()) -> term()), timeout()) -> term().
on(Address, Call, Local, Timeout) ->
    on(Address, Call, Local, Timeout, fun(_Member) -> ok end).

%% @doc Does the same, and calls `Prepare' before a remote call.
-spec on(address() | term(), call(), fun((atom()) -> term()), timeout(), Prepare) -> term() when
    Prepare :: fun((holt_nif:member()) -> ok).
on(Address, Call, Local, Timeout, Prepare) ->
    case member(Address) of
        {ok, {Name, Node}} when is_atom(Address); Node =:= node() -> Local(Name);
        {ok, Member} -> remote(Member, Call, Timeout, Prepare);
        {error, _} -> {invalid, no_instance}
    end.

-spec member(term()) -> {ok, holt_nif:member()} | {error, no_instance | unreachable}.
member(Name) when is_atom(Name) -> {ok, {Name, node()}};
member({Name, Node}) when is_atom(Name), is_atom(Node) -> {ok, {Name, Node}};
member(Root) when is_pid(Root) -> holt_instance:member(Root, ?NAME_MS);
member(_Other) -> {error, no_instance}.

-spec remote(holt_nif:member(), call(), timeout(), fun((holt_nif:member()) -> ok)) -> term().
remote({Name, Node} = Member, {Module, Function, Arguments}, Timeout, Prepare) ->
    All = [Name | Arguments],
    try
        ok = Prepare(Member),
        erpc:call(Node, Module, Function, All, Timeout)
    catch
        %% The caller raises it again, as for a local instance.
        error:{exception, badarg, [{Module, Function, _, Info} | _]} ->
            {error_info, #{cause := Cause}} = lists:keyfind(error_info, 1, Info),
            {invalid, Cause};
        error:{erpc, timeout} ->
            exit({timeout, {Module, Function, All}});
        error:{erpc, _} ->
            exit({{nodedown, Node}, {Module, Function, All}})
    end.
