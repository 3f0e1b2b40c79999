%% SPDX-License-Identifier: Apache-2.0
%% @doc Children for the suites of supervisors.
-module(holt_ct_child).

-behaviour(gen_server).
-behaviour(holt_distribution).

-export([spec/1, spec/2, start_link/1, exit/2, alive/0, lives/0]).
%% holt_distribution callbacks
-export([choose/2, has_quorum/1]).
%% gen_server callbacks
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% What a child does: wait before it has started, or ended; tell a {@link holt_witness}.
-type options() :: #{
    id => term(), init_ms => non_neg_integer(), end_ms => non_neg_integer(), witness => pid()
}.

%% @doc The specification of a child with this id.
-spec spec(Id :: term()) -> map().
spec(Id) ->
    spec(Id, #{}).

-spec spec(Id :: term(), options()) -> map().
spec(Id, Options) ->
    #{id => Id, start => {?MODULE, start_link, [Options#{id => Id}]}}.

-spec start_link(options()) -> {ok, pid()} | {error, term()}.
start_link(Options) ->
    gen_server:start_link(?MODULE, Options, []).

%% @doc Have a child of any node end.
-spec exit(pid(), Reason :: term()) -> ok.
exit(Pid, Reason) ->
    gen_server:cast(Pid, {exit, Reason}).

%% @doc Those that live on this node, whoever knows of them.
-spec alive() -> [pid()].
alive() ->
    [Pid || {_, Pid} <- lives()].

%% @doc The same, with their ids.
-spec lives() -> [{Id :: term(), pid()}].
lives() ->
    [
        {Id, Pid}
     || Pid <- processes(),
        {dictionary, Entries} <- [process_info(Pid, dictionary)],
        {?MODULE, Id} <- Entries
    ].

%% On the last node of those that take children, while there are two members.
choose(#{id := _}, Members) ->
    {ok, lists:last(lists:sort([Member || #{member := Member, state := present} <- Members]))}.

has_quorum(Members) ->
    length([Member || #{member := Member, state := State} <- Members, State =/= absent]) >= 2.

init(#{id := Id} = Options) ->
    _ = put(?MODULE, Id),
    _ = process_flag(trap_exit, maps:is_key(end_ms, Options)),
    receive
    after maps:get(init_ms, Options, 0) -> ok
    end,
    _ = [ok = holt_witness:born(Witness, Id) || #{witness := Witness} <- [Options]],
    {ok, Options}.

handle_call(options, _From, Options) ->
    {reply, Options, Options}.

handle_cast({exit, Reason}, _State) ->
    erlang:exit(Reason).

handle_info(_Message, State) ->
    {noreply, State}.

terminate(_Reason, #{end_ms := Ms}) ->
    receive
    after Ms -> ok
    end;
terminate(_Reason, _State) ->
    ok.
