%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A call to all members of a group at once, whose answers come together.
%%
%% ```
%%   caller --> publisher of node B --> request to each member there
%%                                 \--> a collector <-- its answer, or its end
%%          <-- all answers of B -------'
%% '''
%%
%% A message to each node and one back.  The collectors get the answers, and end; so who answers
%% late or twice speaks to nobody, and nothing of it comes to the caller.  Nor does the caller ever
%% wait for a link that takes nothing: it sends what goes at once, and has others do the rest.
-module(holt_multi_call).

-export([call/4, ask_own/4]).

-export_type([asker/0]).

%% How much longer than its members a node has for its answer, in milliseconds.
-define(WAY_MS, 500).
%% No timer takes more.
-define(TIMER_MS_MAX, 16#ffffffff).

%% Whom a collector answers, and by which alias; as whom; how long it has, in milliseconds.
-type asker() :: {pid(), reference(), part(), non_neg_integer()}.
-type part() :: own | holt_nif:member().
-type answers() :: {[{pid(), Reply :: term()}], Bad :: [pid()]}.

%% @doc What all members say to a request, and who says nothing in time.
-spec call(Scope :: atom(), Group :: term(), Request :: term(), holt_remote:timeout_ms()) ->
    answers() | holt_nif:invalid().
call(Scope, Group, Request, TimeoutMs) ->
    %% Of a node that fails meanwhile nobody else could say who was there.
    case {holt_read:pids(Scope, Group, all), holt_nif:spread(Scope, Group)} of
        {Pids, Spread} when is_list(Pids), is_list(Spread) ->
            %% To ask the other nodes too, the caller would have to wait for a frozen one.
            Parts = [Part || {Part, Count} <- Spread, Count > 0],
            {Answers, Failed} = ask(Scope, Parts, Group, Request, TimeoutMs),
            with_failed(Failed, Pids, Answers);
        {{invalid, Cause}, _} ->
            {invalid, Cause};
        {_, {invalid, Cause}} ->
            {invalid, Cause}
    end.

-spec ask(atom(), [part()], term(), term(), non_neg_integer()) -> {answers(), Failed :: [part()]}.
ask(Scope, Parts, Group, Request, TimeoutMs) ->
    Deadline = holt_deadline:new(min(TimeoutMs + ?WAY_MS, ?TIMER_MS_MAX)),
    Ref = alias(),
    %% The others have their own work to do meanwhile.
    {Others, Unconnected} = holt_publisher:by_connection([{Name, Node} || {Name, Node} <- Parts]),
    Publisher = holt_publisher:of_caller(),
    JustLost = [
        Member
     || {Name, Node} = Member <- Others,
        noconnect =:=
            send(
                {Publisher, Node},
                {holt_multi_call, Name, Group, Request, {self(), Ref, Member, TimeoutMs}}
            )
    ],
    Apart = Unconnected ++ JustLost,
    _ = lists:member(own, Parts) andalso
        ask_own(Scope, Group, Request, {self(), Ref, own, TimeoutMs}),
    %% After a function clause that ignores `Ref', the compiler makes each receive scan the mailbox.
    Watcher =
        case Others -- Apart of
            [] -> none;
            Asked -> watch([Node || {_, Node} <- Asked], Ref)
        end,
    Result = gather(maps:from_keys(Parts -- Apart, []), Ref, Deadline, {[], []}),
    true = unalias(Ref),
    _ = Watcher =/= none andalso exit(Watcher, kill),
    ok = flush(Ref),
    {Answers, Silent} = Result,
    {Answers, Apart ++ Silent}.

%% To a link that is busy somebody else sends it, as soon as that is possible.
-spec send({atom(), node()}, tuple()) -> ok | noconnect.
send(To, Message) ->
    holt_send:post(To, Message, [noconnect]).

-spec gather(#{part() => []}, reference(), integer(), answers()) ->
    {answers(), Silent :: [part()]}.
gather(Asked, _Ref, _Deadline, Answers) when map_size(Asked) =:= 0 ->
    {Answers, []};
gather(Asked, Ref, Deadline, {Replies, Bad} = Answers) ->
    receive
        {Ref, Part, More, MoreBad} when is_map_key(Part, Asked) ->
            gather(maps:remove(Part, Asked), Ref, Deadline, {More ++ Replies, MoreBad ++ Bad});
        {Ref, nodedown, Node} ->
            Lost = [Member || {_, At} = Member <- maps:keys(Asked), At =:= Node],
            {All, Silent} = gather(maps:without(Lost, Asked), Ref, Deadline, Answers),
            {All, Lost ++ Silent}
    after holt_deadline:left(Deadline) -> {Answers, maps:keys(Asked)}
    end.

-spec flush(reference()) -> ok.
flush(Ref) ->
    receive
        {Ref, _, _, _} -> flush(Ref);
        {Ref, nodedown, _} -> flush(Ref)
    after 0 -> ok
    end.

-spec with_failed([part()], [pid()], answers()) -> answers().
with_failed([], _Pids, Answers) ->
    Answers;
with_failed(Failed, Pids, {Replies, Bad}) ->
    Nodes = [Node || {_, Node} <- Failed] ++ [node() || own <- Failed],
    Known = maps:from_keys(Bad ++ [Pid || {Pid, _} <- Replies], []),
    Lost = [Pid || Pid <- Pids, lists:member(node(Pid), Nodes), not is_map_key(Pid, Known)],
    {Replies, Lost ++ Bad}.

%% Have the caller told when one of these nodes is lost.  To monitor a process there would have the
%% caller wait for the link.
-spec watch([node()], reference()) -> pid().
watch(Nodes, Ref) ->
    Caller = self(),
    spawn(fun() ->
        Monitor = monitor(process, Caller),
        lists:foreach(fun(Node) -> true = monitor_node(Node, true) end, Nodes),
        watching(Monitor, Ref)
    end).

-spec watching(Caller :: reference(), reference()) -> ok.
watching(Caller, Ref) ->
    receive
        {nodedown, Node} ->
            _ = Ref ! {Ref, nodedown, Node},
            watching(Caller, Ref);
        {'DOWN', Caller, process, _, _} ->
            ok
    end.

%%--------------------------------------------------------------------
%% Where the members are

%% @doc Ask the processes that this member has in the group, and have a collector wait for them.
-spec ask_own(Scope :: atom(), Group :: term(), Request :: term(), asker() | term()) -> ok.
ask_own(Scope, Group, Request, {Caller, Ref, _Part, TimeoutMs} = Asker) when
    is_pid(Caller), is_reference(Ref), is_integer(TimeoutMs), TimeoutMs >= 0
->
    Pids =
        case holt_read:pids(Scope, Group, own) of
            {invalid, _} -> [];
            Found -> Found
        end,
    %% Who waits for the answers has none.
    {Bad, Others} = lists:partition(fun(Pid) -> Pid =:= Caller end, Pids),
    Collector = spawn(fun() -> collect(Others, Bad, Asker) end),
    lists:foreach(
        fun(Pid) -> Pid ! {'$gen_call', {Collector, {Ref, Pid}}, Request} end, Others
    );
ask_own(_Scope, _Group, _Request, _Asker) ->
    ok.

-spec collect([pid()], [pid()], asker()) -> term().
collect(Pids, Bad, {Caller, Ref, Part, TimeoutMs}) ->
    Timer = erlang:start_timer(min(TimeoutMs, ?TIMER_MS_MAX), self(), over),
    Waiting = maps:from_list([{Pid, monitor(process, Pid)} || Pid <- Pids]),
    Monitor = monitor(process, Caller),
    {Replies, AllBad} = collect(Waiting, {[], Bad}, Ref, Monitor, Timer),
    Ref ! {Ref, Part, Replies, AllBad}.

-spec collect(Waiting, answers(), reference(), Caller :: reference(), reference()) -> answers() when
    Waiting :: #{pid() => Monitor :: reference()}.
collect(Waiting, Answers, _Ref, _Caller, _Timer) when map_size(Waiting) =:= 0 ->
    Answers;
collect(Waiting, {Replies, Bad} = Answers, Ref, Caller, Timer) ->
    receive
        {{Ref, Pid}, Reply} when is_map_key(Pid, Waiting) ->
            Rest = maps:remove(Pid, Waiting),
            collect(Rest, {[{Pid, Reply} | Replies], Bad}, Ref, Caller, Timer);
        {'DOWN', Caller, process, _, _} ->
            exit(normal);
        {'DOWN', Monitor, process, Pid, _} when map_get(Pid, Waiting) =:= Monitor ->
            collect(maps:remove(Pid, Waiting), {Replies, [Pid | Bad]}, Ref, Caller, Timer);
        {timeout, Timer, over} ->
            {Replies, maps:keys(Waiting) ++ Bad};
        _ ->
            %% Who has answered before may do so again, and may end.
            collect(Waiting, Answers, Ref, Caller, Timer)
    end.
