%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Where is a child to go on that has run before?
%%
%% The native code makes one member answerable for it, the first in line.  It knows neither a user's
%% strategy nor who has which code, so that member's keeper asks here, and may pass the child on:
%%
%% ```
%%   a is gone --> b, first in line: here? --- yes --> starts it
%%                                     |------ c ----> {moving, c} --> c starts it
%%                                     '------ nobody: it waits, and b asks again
%% '''
%%
%% Who was chosen does not ask the strategy again, so members that disagree, or a strategy that
%% draws lots, do not send a child round and round.
-module(holt_placement).

-include_lib("kernel/include/logger.hrl").

-export([arrived/4, leaving/3, best/3, give/3, takers/1, can_run/2, can_decode/2]).
%% For other nodes
-export([has_code/1, can_decode/1]).

%% The time of a strategy to choose, and of a node to say whether it has a module.
-define(CHOOSE_MS, 5000).
-define(CODE_MS, 1000).

-type place() :: here | {ok, holt_nif:member()} | {error, Reason :: term()}.

%% @doc It has become ours, and its record says this.
-spec arrived(Name :: atom(), Id :: term(), holt_child:state(), holt_child:child()) -> place().
arrived(Name, Id, State, #{start := {Module, _, _}} = Child) ->
    To = maps:get(to, holt_child:move(State), line),
    IsChosen = To =:= {Name, node()} orelse not has_strategy(Name),
    case IsChosen andalso has_code(Module) andalso can_decode(Child) of
        true -> here;
        false -> best(Name, Id, Child)
    end.

%% @doc It cannot stay.  `line': whoever is first in line is to see to it.
-spec leaving(Name :: atom(), Id :: term(), holt_child:child()) -> holt_nif:member() | line.
leaving(Name, Id, Child) ->
    case has_strategy(Name) andalso best(Name, Id, Child) of
        {ok, Member} -> Member;
        _ -> line
    end.

%% @doc Where it belongs, of the members that have its code.
-spec best(Name :: atom(), Id :: term(), holt_child:child()) -> place().
best(Name, Id, Child) ->
    best(Name, Id, Child, []).

-spec best(atom(), term(), holt_child:child(), Unable :: [holt_nif:member()]) -> place().
best(Name, Id, Child, Unable) ->
    case choose(Name, Id, Child, Unable) of
        {ok, {_, Node} = Member} ->
            case can_run(Node, Child) of
                true when Member =:= {Name, node()} -> here;
                true -> {ok, Member};
                false -> best(Name, Id, Child, [Member | Unable])
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Returns the members that are present and take children.
-spec takers(Name :: atom()) -> [holt_nif:member()].
takers(Name) ->
    Members = holt_nif:children_members(Name),
    [Member || is_list(Members), {Member, _, Weight, _} <- Members, Weight > 0].

%% @doc It does not run here, and is that member's from now on.
-spec give(Name :: atom(), Id :: term(), holt_nif:member() | line) ->
    {ok, holt_nif:seq()} | {error, not_found | exists} | holt_nif:invalid().
give(Name, Id, To) ->
    Members = To =/= line andalso holt_nif:children_members(Name),
    case is_list(Members) andalso lists:keyfind(To, 1, Members) of
        {_, Actor, _, _} -> holt_nif:child_give(Name, Id, Actor);
        false -> holt_nif:child_give(Name, Id, 0)
    end.

%%--------------------------------------------------------------------
%% Strategies

-spec has_strategy(atom()) -> boolean().
has_strategy(Name) ->
    holt_distribution:is_module(maps:get(distribution, holt_children:config(Name))).

%% A strategy that fails keeps no child down.
-spec choose(atom(), term(), holt_child:child(), [holt_nif:member()]) ->
    {ok, holt_nif:member()} | {error, term()}.
choose(Name, Id, Child, Unable) ->
    case has_strategy(Name) andalso ask_strategy(Name, Id, Child, Unable) of
        false ->
            holt_distribution:in_line(Name, Id, Unable);
        {failed, Why} ->
            _ =
                holt_log:may_say(Name, callbacks) andalso
                    ?LOG_ERROR(
                        "holt: supervisor ~p: its strategy does not say where ~0tP belongs: ~0tP",
                        [Name, Id, 10, Why, 30],
                        holt_log:meta(Name, #{})
                    ),
            holt_distribution:in_line(Name, Id, Unable);
        Answer ->
            Answer
    end.

-spec ask_strategy(atom(), term(), holt_child:child(), [holt_nif:member()]) ->
    {ok, holt_nif:member()} | {error | failed, term()}.
ask_strategy(Name, Id, Child, Unable) ->
    Keeper = self(),
    {Pid, Monitor} = spawn_monitor(fun() ->
        %% Also when the keeper is gone by then.
        {ok, Timer} = timer:kill_after(?CHOOSE_MS),
        Keeper ! {self(), holt_distribution:choose(Name, Id, Child, Unable)},
        timer:cancel(Timer)
    end),
    Answer =
        receive
            {Pid, {error, {bad_distribution, _, Why}}} -> {failed, Why};
            {Pid, Chosen} -> Chosen;
            {'DOWN', Monitor, process, Pid, Why} -> {failed, Why}
        end,
    true = demonitor(Monitor, [flush]),
    Answer.

%%--------------------------------------------------------------------
%% Code

%% @doc Return whether a node has the child's module and can decode its arguments.
-spec can_run(node(), holt_child:child()) -> boolean().
can_run(Node, #{start := {Module, _, _}} = Child) ->
    has_code(Node, Module) andalso can_decode(Node, holt_child:pack(Child)).

%% @doc Can this node load the module?
-spec has_code(module()) -> boolean().
has_code(Module) ->
    code:ensure_loaded(Module) =:= {module, Module}.

%% Who cannot be asked will see for himself.
-spec has_code(node(), module()) -> boolean().
has_code(Node, Module) ->
    try
        not holt_remote:is_linked(Node) orelse
            erpc:call(Node, ?MODULE, has_code, [Module], ?CODE_MS) =/= false
    catch
        error:_ -> true
    end.

%% @doc Return whether this VM can decode the arguments of the child.
-spec can_decode(holt_child:child()) -> boolean().
can_decode(Child) ->
    not holt_child:is_packed(holt_child:unpack(Child)).

%% @doc Ask a node the same about a result of {@link holt_child:pack/1}.  A node that does not
%% answer counts as able.
-spec can_decode(node(), holt_child:child()) -> boolean().
can_decode(Node, Child) ->
    try
        not holt_child:is_packed(Child) orelse not holt_remote:is_linked(Node) orelse
            erpc:call(Node, ?MODULE, can_decode, [Child], ?CODE_MS) =/= false
    catch
        error:_ -> true
    end.
