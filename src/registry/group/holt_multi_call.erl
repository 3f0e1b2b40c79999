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
%%
%% As with a publish, the peers that show no member are asked too, since a join may be on its way.
%% Without a member they answer at once.  One that is silent for `WAY_MS' is either unresponsive, or
%% waits for a new member's reply.  By then the replica has that member's join, and so decides
%% whether the caller goes on waiting.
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
-type spread() :: [{part(), Count :: non_neg_integer()}].

-record(round, {
    %% The parts that the caller waits for.
    open :: #{part() => []},
    answered = [] :: [part()],
    answers = {[], []} :: answers()
}).

%% @doc What all members say to a request, and who says nothing in time.
-spec call(Scope :: atom(), Group :: term(), Request :: term(), holt_remote:timeout_ms()) ->
    answers() | holt_nif:invalid().
call(Scope, Group, Request, TimeoutMs) ->
    %% Of a node that fails meanwhile nobody else could say who was there.
    case {holt_read:pids(Scope, Group, all), holt_nif:spread(Scope, Group)} of
        {Pids, Spread} when is_list(Pids), is_list(Spread) ->
            {Answers, Failed} = ask(Scope, Spread, Group, Request, TimeoutMs),
            with_failed(Failed, Pids, Answers);
        {{invalid, Cause}, _} ->
            {invalid, Cause};
        {_, {invalid, Cause}} ->
            {invalid, Cause}
    end.

-spec ask(atom(), spread(), term(), term(), non_neg_integer()) -> {answers(), Failed :: [part()]}.
ask(Scope, Spread, Group, Request, TimeoutMs) ->
    FirstDeadline = holt_deadline:new(?WAY_MS),
    Deadline = holt_deadline:new(min(TimeoutMs + ?WAY_MS, ?TIMER_MS_MAX)),
    Ref = alias(),
    Publisher = holt_publisher:of_caller(),
    Message = fun({Name, _} = Member) ->
        {holt_multi_call, Name, Group, Request, {self(), Ref, Member, TimeoutMs}}
    end,
    Known = with_members(Spread),
    %% The others have their own work to do meanwhile.
    Others = ask_known(Known -- [own], Publisher, Message),
    Rest = ask_rest(Scope, [Member || {Member, 0} <- Spread], Publisher, Message),
    Own = [own || lists:member(own, Known)],
    _ = Own =/= [] andalso ask_own(Scope, Group, Request, {self(), Ref, own, TimeoutMs}),
    %% After a function clause that ignores `Ref', the compiler makes each receive scan the mailbox.
    Watchers =
        [watch([Node || {_, Node} <- Others], Ref) || Others =/= []] ++
            [watch([{Publisher, Node} || {_, Node} <- Rest], Ref) || Rest =/= []],
    First = gather(#round{open = maps:from_keys(Own ++ Others ++ Rest, [])}, Ref, FirstDeadline),
    Last = gather(give_up_on_rest(First, Rest, Scope, Group), Ref, Deadline),
    true = unalias(Ref),
    _ = [exit(Watcher, kill) || Watcher <- Watchers],
    ok = flush(Ref),
    {Last#round.answers, Known -- Last#round.answered}.

-spec with_members(spread() | holt_nif:invalid()) -> [part()].
with_members({invalid, _}) -> [];
with_members(Spread) -> [Part || {Part, Count} <- Spread, Count > 0].

%% Returns the members that were asked.  Another process waits for a full connection.
-spec ask_known([Member], Publisher :: atom(), fun((Member) -> tuple())) -> [Member] when
    Member :: holt_nif:member().
ask_known(Members, Publisher, Message) ->
    {Connected, _Apart} = holt_publisher:by_connection(Members),
    [
        Member
     || {_, Node} = Member <- Connected,
        holt_send:post({Publisher, Node}, Message(Member), [noconnect]) =:= ok
    ].

-spec ask_rest(atom(), [Member], Publisher :: atom(), fun((Member) -> tuple())) -> [Member] when
    Member :: holt_nif:member().
ask_rest(Scope, Members, Publisher, Message) ->
    {Connected, _Apart} = holt_publisher:by_connection(Members),
    [
        Member
     || {_, Node} = Member <- Connected,
        holt_publisher:send_if_free(Scope, Publisher, Node, Message(Member))
    ].

%% Stops waiting for those of `Rest' that have not answered, and still show no process.
-spec give_up_on_rest(#round{}, Rest :: [part()], atom(), term()) -> #round{}.
give_up_on_rest(#round{open = Open} = Round, Rest, Scope, Group) ->
    case [Member || Member <- Rest, is_map_key(Member, Open)] of
        [] ->
            Round;
        Silent ->
            Unresponsive = Silent -- with_members(holt_nif:spread(Scope, Group)),
            Round#round{open = maps:without(Unresponsive, Open)}
    end.

-spec gather(#round{}, reference(), holt_deadline:deadline()) -> #round{}.
gather(#round{open = Open} = Round, _Ref, _Deadline) when map_size(Open) =:= 0 ->
    Round;
gather(#round{open = Open, answered = Answered, answers = {Replies, Bad}} = Round, Ref, Deadline) ->
    receive
        {Ref, Part, More, MoreBad} when is_map_key(Part, Open) ->
            Next = #round{
                open = maps:remove(Part, Open),
                answered = [Part | Answered],
                answers = {More ++ Replies, MoreBad ++ Bad}
            },
            gather(Next, Ref, Deadline);
        {Ref, nodedown, Node} ->
            Lost = [Member || {_, At} = Member <- maps:keys(Open), At =:= Node],
            gather(Round#round{open = maps:without(Lost, Open)}, Ref, Deadline)
    after holt_deadline:left(Deadline) -> Round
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
%%
%% Where no member is known, the publisher is watched: a `holtd' without a socket has none.
-spec watch([node() | {Publisher :: atom(), node()}], reference()) -> pid().
watch(Targets, Ref) ->
    Caller = self(),
    spawn(fun() ->
        Monitor = monitor(process, Caller),
        lists:foreach(fun watch_one/1, Targets),
        watching(Monitor, Ref)
    end).

-spec watch_one(node() | {Publisher :: atom(), node()}) -> true | reference().
watch_one({_, _} = Publisher) -> monitor(process, Publisher);
watch_one(Node) -> monitor_node(Node, true).

-spec watching(Caller :: reference(), reference()) -> ok.
watching(Caller, Ref) ->
    receive
        {nodedown, Node} ->
            _ = Ref ! {Ref, nodedown, Node},
            watching(Caller, Ref);
        {'DOWN', Caller, process, _, _} ->
            ok;
        {'DOWN', _, process, {_Publisher, Node}, _} ->
            _ = Ref ! {Ref, nodedown, Node},
            watching(Caller, Ref)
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
collect([], Bad, {_Caller, Ref, Part, _TimeoutMs}) ->
    Ref ! {Ref, Part, [], Bad};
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
