%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Brings orders to other members, and answers back: many at a time, when there are many.
%%
%% ```
%%   caller --- ask/4 --> courier ==== [order, order, answer, ...] ====> courier of B
%%                           |                                             | a process for each
%%                           |<=== [answer, answer, order, ...] =====------'
%%                           '--- seen here? --> replica process
%% '''
%%
%% A message to another node costs more than starting a child.  So what is to go to a member waits
%% until all others here who are ready to run have had their turn: when nobody is, it goes at once;
%% under load it goes with what they have added.  Who asks waits for the answer, so nobody adds
%% without end.  What the answers tell of is waited for once, for all that have come together.
%%
%% Nothing is repeated here: an order whose courier has crashed, here or there, may have been
%% carried out.
-module(holt_courier).

-behaviour(gen_server).

-export([start_link/1, process_name/1, ask/4]).
%% gen_server callbacks
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, code_change/3]).

%% After so long it is tried again to send to a member that takes nothing now, in milliseconds.
-define(BUSY_MS, 20).

%% The longest wait that a timer takes: as long as it lasts.
-define(FOREVER_MS, 16#ffffffff).

-type member() :: holt_nif:member().
-type answer() ::
    {Answer :: term(), holt_nif:actor(), Version :: non_neg_integer()} | holt_nif:invalid().
-type item() ::
    {order, reference(), Id :: term(), holt_orders:order()}
    | {answer, reference(), answer()}
    %% What the sender had written to its other instances when it answered.
    | {versions, holt_causal:versions()}.

-record(data, {
    name :: atom(),
    %% What is to be sent, the newest first.
    boxes = #{} :: #{member() => [item()]},
    %% Whether the others have had their turn since something came to be sent.
    rested = false :: boolean(),
    %% Who waits for an answer of a member whose courier is watched.
    asked = #{} :: #{member() => #{reference() => gen_server:from()}},
    monitors = #{} :: #{reference() => member()},
    replica :: atom(),
    %% Answers that wait until this node sees what they tell of.
    unseen = gen_server:reqids_new() :: gen_server:request_id_collection()
}).

%%--------------------------------------------------------------------
%% API

%% @doc Start the courier of a supervisor.
-spec start_link(holt_options:config()) -> {ok, pid()} | ignore | {error, term()}.
start_link(#{name := Name}) ->
    gen_server:start_link({local, process_name(Name)}, ?MODULE, Name, []).

%% @doc Its registered name, the same on every node.
-spec process_name(Name :: atom()) -> atom().
process_name(Name) ->
    holt_atom:derive("holt.", Name, ".courier").

%% @doc Have a member to whose node there is a link do this, and wait as long as it takes.  What it
%% has done is seen here then.
-spec ask(Name :: atom(), member(), Id :: term(), holt_orders:order()) ->
    {ok, answer()} | holt_remote:failure().
ask(Name, {_, Node} = Member, Id, Order) ->
    try
        #{courier := Courier} = holt_children:config(Name),
        gen_server:call(Courier, {ask, Member, Id, Order}, infinity)
    catch
        exit:_ -> {error, {unreachable, Node}}
    end.

%%--------------------------------------------------------------------
%% gen_server callbacks

%% @private
-spec init(atom()) -> {ok, #data{}}.
init(Name) ->
    {ok, #data{name = Name, replica = holt_replica:process_name(Name)}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {noreply, #data{}, timeout()}.
handle_call({ask, Member, Id, Order}, From, Data) ->
    #data{asked = Asked} = Watching = watch(Member, Data),
    Ref = make_ref(),
    Waiting = maps:get(Member, Asked),
    Next = Watching#data{asked = Asked#{Member := Waiting#{Ref => From}}},
    go_on(put({order, Ref, Id, Order}, Member, Next));
handle_call(_Request, From, Data) ->
    ok = holt_remote:reply(From, {error, unsupported}),
    go_on(Data).

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}, timeout()}.
handle_cast(_Message, Data) ->
    go_on(Data).

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}, timeout()}.
handle_info(timeout, #data{rested = false} = Data) ->
    true = erlang:yield(),
    go_on(Data#data{rested = true});
handle_info(timeout, #data{boxes = Boxes} = Data) ->
    go_on(maps:fold(fun send/3, Data#data{boxes = #{}, rested = false}, Boxes));
handle_info({holt_orders, {Name, Node} = Member, Items}, Data) when
    is_atom(Name), is_atom(Node), length(Items) > 0
->
    Open = fun(Item, Acc) -> open(Item, Member, Acc) end,
    {Answered, Next} = lists:foldl(Open, {[], Data}, Items),
    go_on(see(Node, Answered, proplists:get_value(versions, Items, #{}), Next));
handle_info({done, Member, Ref, Answer}, Data) ->
    go_on(put({answer, Ref, Answer}, Member, Data));
handle_info({again, Member, Items}, #data{boxes = Boxes} = Data) ->
    Newer = maps:get(Member, Boxes, []),
    go_on(Data#data{boxes = Boxes#{Member => Newer ++ Items}});
handle_info({'DOWN', Monitor, process, _, Reason}, #data{monitors = Monitors} = Data) when
    is_map_key(Monitor, Monitors)
->
    go_on(gone(Monitor, Reason, Data));
handle_info(Message, #data{unseen = Unseen} = Data) ->
    case gen_server:check_response(Message, Unseen, true) of
        %% If the replica process has crashed, each caller checks for itself.
        {_, {Answered, Versions}, Left} ->
            ok = answer_after(Versions, Answered),
            go_on(Data#data{unseen = Left});
        _ ->
            go_on(Data)
    end.

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

%% Whatever else has come is looked at first.
-spec go_on(#data{}) -> {noreply, #data{}, timeout()}.
go_on(#data{boxes = Boxes} = Data) when map_size(Boxes) =:= 0 -> {noreply, Data, infinity};
go_on(Data) -> {noreply, Data, 0}.

%%--------------------------------------------------------------------
%% Sending

-spec put(item(), member(), #data{}) -> #data{}.
put(Item, Member, #data{boxes = Boxes} = Data) ->
    Data#data{boxes = Boxes#{Member => [Item | maps:get(Member, Boxes, [])]}}.

%% Whoever is not there any more is missed by who has asked him.
-spec send(member(), [item()], #data{}) -> #data{}.
send({Peer, Node} = Member, Items, #data{name = Name} = Data) ->
    Courier =
        case Peer of
            Name -> map_get(courier, holt_children:config(Name));
            _ -> process_name(Peer)
        end,
    Written = lists:keymember(answer, 1, Items) andalso holt_causal:versions(Name),
    Versions = [{versions, Written} || is_map(Written), map_size(Written) > 0],
    Message = {holt_orders, {Name, node()}, Versions ++ lists:reverse(Items)},
    case erlang:send({Courier, Node}, Message, [noconnect, nosuspend]) of
        nosuspend ->
            _ = erlang:send_after(?BUSY_MS, self(), {again, Member, Items}),
            Data;
        _ ->
            Data
    end.

-spec watch(member(), #data{}) -> #data{}.
watch(Member, #data{asked = Asked} = Data) when is_map_key(Member, Asked) ->
    Data;
watch({Peer, Node} = Member, #data{asked = Asked, monitors = Monitors} = Data) ->
    Monitor = monitor(process, {process_name(Peer), Node}),
    Data#data{asked = Asked#{Member => #{}}, monitors = Monitors#{Monitor => Member}}.

-spec gone(reference(), Reason :: term(), #data{}) -> #data{}.
gone(Monitor, Reason, #data{boxes = Boxes, asked = Asked, monitors = Monitors} = Data) ->
    {{_, Node} = Member, Left} = maps:take(Monitor, Monitors),
    {Waiting, Others} = maps:take(Member, Asked),
    Why =
        case Reason of
            noconnection -> unreachable;
            _ -> no_instance
        end,
    ok = answer([{From, {error, {Why, Node}}} || From <- maps:values(Waiting)]),
    %% Who is told that nothing became of his order must not find it done by the next courier.
    Data#data{boxes = maps:remove(Member, Boxes), asked = Others, monitors = Left}.

%%--------------------------------------------------------------------
%% Receiving

%% A child may take its time to start, and to end.
-spec open(item() | term(), member(), {Answered, #data{}}) -> {Answered, #data{}} when
    Answered :: [{gen_server:from(), answer()}].
open({order, Ref, Id, Order}, Member, {Answered, #data{name = Name} = Data}) ->
    Self = self(),
    Obey = fun() -> holt_remote:with_version(holt_orders:obey(Name, Id, Order), Name) end,
    _ = holt_orders:is_order(Order) andalso spawn(fun() -> Self ! {done, Member, Ref, Obey()} end),
    {Answered, Data};
open({answer, Ref, Answer}, Member, {Answered, #data{asked = Asked} = Data}) ->
    case Asked of
        #{Member := #{Ref := From} = Waiting} ->
            Left = Asked#{Member := maps:remove(Ref, Waiting)},
            {[{From, {ok, Answer}} | Answered], Data#data{asked = Left}};
        #{} ->
            {Answered, Data}
    end;
open(_Unknown, _Member, Opened) ->
    Opened.

%% Whoever is told that something was done is to find it done.  The last change is seen after all
%% others.
-spec see(node(), [{gen_server:from(), {ok, answer()}}], Versions :: term(), #data{}) -> #data{}.
see(Node, Answered, Versions, #data{name = Name, replica = Replica, unseen = Unseen} = Data) ->
    Changes = [{Actor, Seq} || {_, {ok, {{done, _, Seq}, Actor, _}}} <- Answered],
    {Actor, Seq} = lists:max([{0, 0} | Changes]),
    case Changes =:= [] orelse holt_nif:reached(Name, Actor, Seq) =:= true of
        true ->
            ok = answer_after(Versions, Answered),
            Data;
        false ->
            Request = {await, {seen, Node, Actor, Seq}, ?FOREVER_MS},
            Label = {Answered, Versions},
            Data#data{unseen = gen_server:send_request(Replica, Request, Label, Unseen)}
    end.

%% The other instances have usually caught up by the time the supervisor has.
-spec answer_after(Versions :: term(), [{gen_server:from(), {ok, answer()}}]) -> ok.
answer_after(Versions, Answered) ->
    case holt_causal:pending(Versions) of
        Pending when map_size(Pending) =:= 0 ->
            answer(Answered);
        Pending ->
            _ = spawn_link(fun() ->
                ok = holt_causal:await(Pending),
                answer(Answered)
            end),
            ok
    end.

-spec answer([{gen_server:from(), {ok, answer()} | holt_remote:failure()}]) -> ok.
answer(Answered) ->
    lists:foreach(fun({From, Answer}) -> gen_server:reply(From, Answer) end, Answered).
