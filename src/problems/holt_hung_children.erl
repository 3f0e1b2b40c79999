%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the children and singletons of this node that keep requests waiting in one callback.
%%
%% One process goes through them in rounds, a limited number at each look, and so costs a child
%% neither a timer nor work per request.  {@link holt_mailbox_watch} compares each with what the
%% last round has found.
%%
%% A running process has to be scheduled before it tells the length of its mailbox.  That is why
%% {@link holt_problems} does not look by itself, and reads only what this process has published.
-module(holt_hung_children).

-behaviour(gen_server).

%% For any node
-export([find/1]).
-export([summary/0]).
-export([start_link/0, start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([child/0, hung/0]).

%% `hung_ms' is also the default of an entity type's `warn_after_ms'.
-define(TIMES, #{look_ms => 2000, hung_ms => 20000}).
%% A look at so many idle children takes about 10 ms.
-define(LOOK_CHILDREN, 10000).
%% The summary has so many of an instance's hung children.
-define(OLDEST_MAX, 10).

-type times() :: #{look_ms := pos_integer(), hung_ms := pos_integer()}.
%% The instance is a supervisor, or the registry of a singleton with a lease.
-type child() :: {Instance :: atom(), pid()}.
%% `since' is a Unix time in milliseconds.  `explain' returns this map.
-type hung() :: #{
    since := integer(),
    messages := pos_integer(),
    function := mfa() | undefined,
    stack := erlang:stacktrace()
}.
-type summary() :: #{Instance :: atom() => {Count :: pos_integer(), Oldest :: [{pid(), hung()}]}}.

-record(data, {
    times :: times(),
    %% The children that this round has yet to look at.
    round = [] :: [child()],
    watched = #{} :: #{child() => holt_mailbox_watch:watch()}
}).

%% @doc Returns the instances that have hung children.
-spec summary() -> summary().
summary() ->
    published(summary, #{}).

-spec find(pid()) -> hung() | none.
find(Pid) ->
    published(Pid, none).

-spec published(summary | pid(), Default :: term()) -> term().
published(Key, Default) ->
    try
        ets:lookup_element(?MODULE, Key, 2)
    catch
        error:badarg -> Default
    end.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    start_link(?TIMES).

-spec start_link(times()) -> gen_server:start_ret().
start_link(Times) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Times, []).

%% @private
-spec init(times()) -> {ok, #data{}}.
init(#{look_ms := Ms} = Times) ->
    ?MODULE = ets:new(?MODULE, [named_table]),
    _ = erlang:send_after(Ms, self(), look),
    {ok, #data{times = Times}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
%% Hibernation frees the copies of the mailboxes.
-spec handle_info(term(), #data{}) -> {noreply, #data{}} | {noreply, #data{}, hibernate}.
handle_info(look, #data{times = #{look_ms := Ms}} = Data) ->
    Next = look(Data),
    true = ets:insert(?MODULE, {summary, summarize(Next)}),
    _ = erlang:send_after(Ms, self(), look),
    {noreply, Next, hibernate};
handle_info(_ReplyToAnchor, Data) ->
    {noreply, Data}.

-spec look(#data{}) -> #data{}.
look(#data{round = [], watched = Before} = Data) ->
    Round = children(),
    Watched = maps:with(Round, Before),
    _ = [ets:delete(?MODULE, Pid) || {_, Pid} <- maps:keys(Before) -- maps:keys(Watched)],
    go_on(?LOOK_CHILDREN, Data#data{round = Round, watched = Watched});
look(Data) ->
    go_on(?LOOK_CHILDREN, Data).

-spec go_on(Left :: non_neg_integer(), #data{}) -> #data{}.
go_on(Left, #data{round = [Child | Round]} = Data) when Left > 0 ->
    go_on(Left - 1, visit(Child, Data#data{round = Round}));
go_on(_Left, Data) ->
    Data.

-spec visit(child(), #data{}) -> #data{}.
visit({_, Pid} = Child, #data{watched = Watched, times = Times} = Data) ->
    Before = maps:get(Child, Watched, none),
    case {Before, holt_mailbox_watch:look(Pid, Before, holt_deadline:now_ms())} of
        {none, none} ->
            Data;
        {_, none} ->
            true = ets:delete(?MODULE, Pid),
            Data#data{watched = maps:remove(Child, Watched)};
        {_, Watch} ->
            ok = publish(Pid, holt_mailbox_watch:stall(Watch), Times),
            Data#data{watched = Watched#{Child => Watch}}
    end.

%% A start function may have returned a process of another node.
-spec children() -> [child()].
children() ->
    Supervised = [
        {Name, Pid}
     || Name <- holt_child_instances:list(keeping), {_Id, _Keeper, Pid} <- holt_keepers:all(Name)
    ],
    Leased = [
        {Name, Pid}
     || #{name := Name, store := Store} <- holt_singleton_sup:all(),
        Store =/= none,
        [_ | _] = Holders <- [holt_read:lookup(Name, holder)],
        {Pid, _Token} <- Holders
    ],
    [Child || {_, Pid} = Child <- Leased ++ Supervised, is_pid(Pid), node(Pid) =:= node()].

-spec publish(pid(), holt_mailbox_watch:stall(), times()) -> ok.
publish(Pid, #{ms := Ms} = Stall, #{hung_ms := Limit}) when Ms >= Limit ->
    true = ets:insert(?MODULE, {Pid, describe(Stall)}),
    ok;
publish(Pid, _Stall, _Times) ->
    true = ets:delete(?MODULE, Pid),
    ok.

-spec summarize(#data{}) -> summary().
summarize(#data{watched = Watched}) ->
    Hung = [
        {map_get(since, holt_mailbox_watch:stall(Watch)), Child}
     || {{_, Pid} = Child, Watch} <- maps:to_list(Watched), ets:member(?MODULE, Pid)
    ],
    Groups = maps:groups_from_list(fun({_Since, {Name, _}}) -> Name end, lists:sort(Hung)),
    Summarize = fun(_Name, All) ->
        {length(All), [{Pid, find(Pid)} || {_, {_, Pid}} <- lists:sublist(All, ?OLDEST_MAX)]}
    end,
    maps:map(Summarize, Groups).

-spec describe(holt_mailbox_watch:stall()) -> hung().
describe(#{since := Since, messages := Messages, stack := Stack}) ->
    #{
        since => os:system_time(millisecond) - (holt_deadline:now_ms() - Since),
        messages => Messages,
        function => hd([{M, F, Arity} || {M, F, Arity, _Location} <- Stack] ++ [undefined]),
        stack => Stack
    }.
