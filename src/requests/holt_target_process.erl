%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The kind of target that is a plain process of a supervisor: a child by its id, a process of
%% a names instance, or one that has a via name in or below a child.
%%
%% A request waits for the successor of such a process.  It is sent again only if the process had
%% exited before the request came.
-module(holt_target_process).

-behaviour(holt_target).

-export([call/3, call_request/1, choose/3, registry_key/2]).
-export([resolve/2, absent/4, topics/1, message/5, judge/4, late/2]).
-export([confirms_casts/0, cast_request/2, is_moving/1, instance/1, recast/2, dropped/3]).

-export_type([address/0, request/0]).

-type address() ::
    {named, Supervisor :: atom(), Registry :: atom(), Name :: term()}
    | {child, Supervisor :: atom(), Id :: term()}
    | {via, Supervisor :: atom(), module(), Name :: term()}.

-record(request, {
    message :: {call, term()} | {messages, [term(), ...]},
    %% A process that has answered with `noproc'.
    dead = none :: pid() | none
}).

-opaque request() :: #request{}.
-type resolved() :: pid() | wait | none | {successor, pid()} | holt_nif:invalid().

%% @doc Calls a process, and waits for it while it moves or restarts.
-spec call(address(), Request :: term(), holt_remote:timeout_ms()) -> holt_target:result().
call(Address, Request, Ms) ->
    holt_call:run({?MODULE, Address}, #request{message = {call, Request}}, Ms).

-spec call_request(term()) -> request().
call_request(Request) ->
    #request{message = {call, Request}}.

%%--------------------------------------------------------------------
%% Finding the process

-spec resolve(address(), request()) -> resolved().
resolve(Address, #request{dead = none} = Request) ->
    case find(Address) of
        Pid when is_pid(Pid) -> Pid;
        Found -> resolve(Found, Address, Request)
    end;
resolve(Address, Request) ->
    resolve(find(Address), Address, Request).

%% Casts wait in any case: if the instance stops, another node gets them.
-spec resolve(pid() | again | none | holt_nif:invalid(), address(), request()) -> resolved().
resolve({invalid, no_instance} = Invalid, _Address, #request{message = {messages, _}}) ->
    case init:get_status() of
        {stopping, _} -> wait;
        _ -> Invalid
    end;
resolve(Found, Address, Request) ->
    choose(Found, fun() -> is_last(Address) end, Request).

%% @doc Turns the result of a lookup into that of resolve/2.  The local replica may show a process
%% for a while after its exit.
-spec choose(pid() | again | none | holt_nif:invalid(), IsLast, request()) -> resolved() when
    IsLast :: fun(() -> boolean()).
choose(Found, IsLast, #request{dead = Dead, message = {Form, _}}) when
    Found =:= again; is_pid(Found), Found =:= Dead
->
    case Form =:= call andalso IsLast() of
        true -> none;
        false -> wait
    end;
choose(Pid, _IsLast, #request{dead = Dead}) when is_pid(Pid), is_pid(Dead) ->
    {successor, Pid};
choose(Found, _IsLast, _Request) ->
    Found.

%% Returns `again' if the target has no process now, or `none' if it is unknown.
-spec find(address()) -> pid() | again | none | holt_nif:invalid().
find({named, Sup, Registry, Name}) ->
    case holt_nif:whereis(Registry, Name) of
        undefined ->
            %% The name is free between two processes, but the record stays.
            case holt_child:read(Sup, Name) of
                none -> none;
                {_, _, _} -> again
            end;
        Found ->
            Found
    end;
find({child, Sup, Id}) ->
    holt_arrival:process(Sup, Id);
find({via, _Sup, Module, Name}) ->
    case Module:whereis_name(Name) of
        Pid when is_pid(Pid) -> Pid;
        _ -> again
    end.

%% Returns whether no successor can come in time: the last member is stopping, or the caller is
%% being stopped and no other child will take the name.  That caller has its state to save.
-spec is_last(address()) -> boolean().
is_last(Address) ->
    holt_arrival:has_ended(element(2, Address)) orelse is_unclaimed_for_condemned(Address).

-spec is_unclaimed_for_condemned(address()) -> boolean().
is_unclaimed_for_condemned({via, Sup, Module, Name}) ->
    case registry_key(Module, Name) of
        {Registry, Key} ->
            holt_marks:is_condemned(self()) andalso not is_claimed(Sup, Registry, Key);
        none ->
            false
    end;
is_unclaimed_for_condemned(_Address) ->
    false.

%% A record lists the names of the child's start, and a move notes those that it had by then.  The
%% caller's own tree has to stop before it can have a successor.
-spec is_claimed(Supervisor :: atom(), Registry :: atom(), Key :: term()) -> boolean().
is_claimed(Sup, Registry, Key) ->
    Moved = lists:flatmap(fun holt_marks:moved_child/1, holt_marks:moved_holder(Registry, Key)),
    Listed = holt_reservations:holders(Sup, holt_child:name_hash(Registry, Key)),
    Own = [Id || #{supervisor := Of, id := Id} <- [holt_lineage:child_of(self())], Of =:= Sup],
    WillStart = fun(Id) ->
        case holt_child:read(Sup, Id) of
            none -> false;
            {_, State, _} -> State =/= quarantined andalso not lists:member(Id, Own)
        end
    end,
    lists:any(WillStart, Moved ++ Listed).

%% @doc Returns the registry and key of a via name, or `none' if it is not one of a holt registry.
-spec registry_key(module(), Name :: term()) -> {Registry :: atom(), Key :: term()} | none.
registry_key(Module, Name) when Module =:= holt; Module =:= 'Elixir.Holt' ->
    {holt_default, Name};
registry_key(_Module, Name) when tuple_size(Name) >= 2, is_atom(element(1, Name)) ->
    case holt_nif:is_open(element(1, Name)) of
        true -> {element(1, Name), element(2, Name)};
        false -> none
    end;
registry_key(_Module, _Name) ->
    none.

%% `noproc' means that the process had exited before the request came, unless the process handled
%% the request and then exited with that very reason.  Its parent has noted which by the time that
%% there is a successor, and only the first case is safe to repeat.
-spec absent(resolved(), term(), request(), holt_deadline:deadline()) -> holt_target:step().
absent({successor, _}, _Address, #request{dead = Dead} = Request, Deadline) ->
    case was_dead(Dead, holt_deadline:left(Deadline)) of
        true -> {again, Request#request{dead = none}};
        false -> {done, {exit, noproc}}
    end;
absent(none, _Address, #request{message = {messages, Messages}}, _Deadline) ->
    %% The name has been removed, and a message to an unknown name is dropped.
    {done, {ok, length(Messages)}};
absent(none, _Address, _Request, _Deadline) ->
    {done, {exit, noproc}};
absent({invalid, Cause}, _Address, _Request, _Deadline) ->
    {done, {invalid, Cause}}.

-spec was_dead(pid(), holt_remote:timeout_ms()) -> boolean().
was_dead(Pid, Ms) ->
    try
        false =:= holt_remote:rpc(node(Pid), holt_marks, has_exited_with_noproc, [Pid], Ms)
    catch
        exit:_ -> false
    end.

-spec topics(address()) -> [holt_wait:topic()] | none.
topics({named, Sup, Registry, Name}) ->
    [holt_events:topic(Registry, Name), holt_reservations:topic(Sup, Name)];
topics({child, Sup, Id}) ->
    [holt_reservations:topic(Sup, Id)];
topics({via, Sup, Module, Name}) ->
    case registry_key(Module, Name) of
        %% The scheduler wakes all waiters of its supervisor when the last member stops.
        {Registry, Key} -> [holt_events:topic(Registry, Key), {Sup, members}];
        none -> none
    end.

%%--------------------------------------------------------------------
%% Sending

-spec message(pid(), term(), request(), holt_deadline:deadline(), non_neg_integer()) ->
    holt_target:message().
message(Pid, {named, _, Registry, Name}, #request{message = {call, Request} = Call}, _, _Ms) when
    node(Pid) =/= node()
->
    %% The value of a child's name is its keeper.  A name that was registered for a pid has none.
    case holt_gate:has_gate(node(Pid)) orelse holt_read:lookup(Registry, Name) of
        [{Pid, Keeper}] when is_pid(Keeper) -> {call_through, Keeper, Request};
        _ -> Call
    end;
message(_Pid, _Address, #request{message = Message}, _Deadline, _Ms) ->
    Message.

-spec judge(holt_target:outcome(), pid(), term(), request()) -> holt_target:step().
judge({ok, 0}, _Pid, _Address, #request{message = {messages, _}} = Request) ->
    %% The connection is busy.
    {pause, Request};
judge({exit, noproc}, Pid, _Address, Request) ->
    {again, Request#request{dead = Pid}};
judge(closed, _Pid, Address, Request) ->
    case resolve(again, Address, Request) of
        wait -> {wait, Request};
        none -> {done, {exit, noproc}}
    end;
judge(Outcome, _Pid, _Address, _Request) ->
    {done, Outcome}.

%% A via name has no record, so one that is still free at the deadline counts as unknown.
-spec late(term(), request()) -> {exit, noproc | timeout}.
late(_Address, #request{dead = Dead}) when is_pid(Dead) ->
    {exit, noproc};
late({via, _, _, _} = Address, _Request) ->
    case find(Address) of
        again -> {exit, noproc};
        _Pid -> {exit, timeout}
    end;
late(_Address, _Request) ->
    {exit, timeout}.

%%--------------------------------------------------------------------
%% Casts, which only the processes of a names instance get

-spec confirms_casts() -> false.
confirms_casts() ->
    false.

-spec cast_request([term(), ...], none) -> request().
cast_request(Messages, none) ->
    #request{message = {messages, Messages}}.

-spec is_moving(address()) -> boolean().
is_moving({named, Sup, Registry, Name}) ->
    case {holt_nif:whereis(Registry, Name), holt_nif:child_get(Sup, Name)} of
        {Pid, _} when is_pid(Pid) -> holt_gate:is_closed(Pid);
        {_, {_, _, _, _, _, _, _} = Record} -> holt_arrival:is_moving(Record);
        _ -> false
    end.

-spec instance(address()) -> atom().
instance(Address) ->
    element(2, Address).

-spec recast(address(), term()) -> {module(), atom(), [term()]}.
recast({named, _Sup, Registry, Name}, Message) ->
    {holt_names, send, [Registry, Name, Message]}.

-spec dropped(address(), pos_integer(), term()) -> ok.
dropped({named, Sup, _Registry, Name}, Count, _Why) ->
    holt_reports:child(Sup, Name, {dropped, Count}, #{}).
