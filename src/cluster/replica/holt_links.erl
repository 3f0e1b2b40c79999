%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The other members that a replica process speaks with, and the processes behind them.
%%
%% ```
%%   meet   --> the native code greets the member: there is a link to its node
%%   hello  --> its process is known, and watched
%%   down   --> the process is missing, or the member has gone
%%   part   --> the member has gone, its link with it
%%   node_down --> the link has gone, and the member is in question ({@link holt_reconnect})
%% '''
%%
%% A member on this node has no link: it is there while its process is.  One that distribution
%% does not reach has a box instead of a process, {@link holt_carried}:
%%
%% ```
%%   carry  --> what is to be sent waits in the box
%%   take   --> one delta of it
%%   brought --> a delta of that member
%%   silent --> nothing has come for long: the member has gone
%% '''
-module(holt_links).

-export([new/1, meet/2, hello/4, refuse/3, refuse_release/4, down/3, part/2, alone/1]).
-export([node_down/2, report_decided/1, node_silent/3, node_back/2]).
-export([send/3, pack/3, is_lost/2, received/2, reload_loss/1]).
-export([carry/2, put/3, take/2, brought/3, silent/2, is_carried/2]).
-export([member/2, pid/2, members/1, nodes/1, processes/1, ungreeted/1]).

-export_type([links/0]).

%% So many who were refused are remembered.
-define(NOTICED_MAX, 1000).

-type member() :: holt_nif:member().

-record(peer, {
    member :: member(),
    %% Known since its hello; monitored as long as it is.
    pid = undefined :: undefined | pid(),
    monitor = undefined :: undefined | reference(),
    %% Of one that is not reached otherwise.
    box = none :: none | holt_carried:box()
}).

-record(links, {
    name :: atom(),
    keys :: atom(),
    peers = #{} :: #{holt_nif:peer() => #peer{}},
    ids = #{} :: #{member() => holt_nif:peer()},
    monitors = #{} :: #{reference() => holt_nif:peer()},
    %% Monitors of processes on silent nodes. Removing one would block on the full connection.
    stale = #{} :: #{reference() => node()},
    %% The nodes whose questions may be waiting for this instance.
    questioned = [] :: ordsets:ordset(node()),
    %% Why who was refused, the last time that was said.
    noticed = #{} :: #{member() => atom()},
    %% What tests have get lost; in production nothing.
    loss = none :: none | holt_loss:rules()
}).

-opaque links() :: #links{}.

%% @doc No links yet.
-spec new(holt_options:config()) -> links().
new(#{name := Name, keys := Keys}) ->
    #links{name = Name, keys = Keys, loss = holt_loss:load()}.

%% @doc Greet a member: there is a link to its node.
%%
%% A link is new once: a nodeup that was on its way while the nodes were listed, or that was
%% overtaken by nothing else, finds the peer known.
-spec meet(member(), links()) -> links().
meet(Member, #links{name = Name, ids = Ids} = Links) ->
    case is_map_key(Member, Ids) andalso not is_carried(Member, Links) of
        true -> Links;
        false -> set_box(none, Member, know(holt_nif:peer_up(Name, Member), Member, Links))
    end.

%% @doc A member has greeted us.  True: its process is another one than was known.
-spec hello(member(), pid(), Bytes :: binary(), links()) -> {boolean(), links()}.
hello(Member, Pid, Bytes, #links{name = Name} = Links) ->
    case holt_nif:hello(Name, Member, Bytes) of
        Id when is_integer(Id) ->
            _ = holt_nif:peer_watched(Name, Id),
            _ = holt_release:is_previous(node(Pid)) andalso holt_nif:peer_hasty(Name, Id),
            bind(Id, Pid, know(Id, Member, Links));
        {refused, policy} ->
            {false, refuse(policy, mismatch(Bytes, Links), Member, Links)};
        {refused, version} ->
            Advice = "; upgrade the older side (docs/guides/upgrading.md)",
            {false, refuse(version, Advice, Member, Links)};
        Refused ->
            {false, know(Refused, Member, Links)}
    end.

%% @doc Refuses a member for its release.  It may have accepted a hello of this one already, so it
%% is told that this one has left.
-spec refuse_release(release_too_old | release_too_new, member(), pid(), links()) -> links().
refuse_release(Why, {_, Node} = Member, Pid, Links) ->
    _ = send(Pid, {holt_leave, self()}, Links),
    ok = holt_release:warn({Why, Node}),
    part(Member, Links).

-spec know(holt_nif:peer() | {refused | invalid, atom()}, member(), links()) -> links().
know(Id, Member, #links{ids = Ids} = Links) when is_integer(Id) ->
    case Ids of
        #{Member := Id} ->
            Links;
        #{Member := Former} ->
            %% The native code has given that one up.
            know(Id, Member, forget(Former, Links));
        #{} ->
            #links{peers = Peers} = Links,
            Links#links{peers = Peers#{Id => #peer{member = Member}}, ids = Ids#{Member => Id}}
    end;
know({_, Reason}, Member, Links) ->
    refuse(Reason, Member, Links).

%% @doc Say that somebody cannot take part, unless that was said.
-spec refuse(Reason :: atom(), member(), links()) -> links().
refuse(Reason, Member, Links) ->
    refuse(Reason, advice(Reason), Member, Links).

-spec advice(Reason :: atom()) -> string().
advice(not_a_member) -> "; it is not in the member list, so add it or stop the instance there";
advice(excluded_by_node_filter) -> "; node_allow or node_deny excludes its node or this one";
advice(limit) -> "; the limit on the number of members is reached";
advice(nomem) -> "; this node is out of memory";
advice(stale) -> "; its handshake belongs to an earlier session";
advice(_) -> "; its handshake is invalid".

-spec refuse(Reason :: atom(), Advice :: io_lib:chars(), member(), links()) -> links().
refuse(Reason, Advice, Member, #links{name = Name, noticed = Noticed} = Links) ->
    case Noticed of
        #{Member := Reason} ->
            Links;
        #{} when map_size(Noticed) >= ?NOTICED_MAX ->
            refuse(Reason, Advice, Member, Links#links{noticed = #{}});
        #{} ->
            _ =
                holt_log:may_say(Name, refusals) andalso
                    holt_log_merge:log(
                        notice,
                        Name,
                        element(2, Member),
                        "holt: ~ts cannot sync with ~ts: ~s~s",
                        [holt_log:member(Name, Member), Reason, Advice],
                        #{member => Member, reason => Reason}
                    ),
            Links#links{noticed = Noticed#{Member => Reason}}
    end.

-spec mismatch(Hello :: binary(), links()) -> io_lib:chars().
mismatch(Bytes, #links{keys = Keys}) ->
    Types = #{1 => unique, 2 => 'duplicate or group', 3 => map, 4 => children},
    Theirs = maps:get(policy(Bytes) band 16#ff, Types, unknown),
    io_lib:format(
        " (type ~s here, ~s there); start both with the same module and keys option, or rename one",
        [Keys, Theirs]
    ).

%% The process behind a peer.
-spec bind(holt_nif:peer(), pid(), links()) -> {boolean(), links()}.
bind(Id, Pid, #links{peers = Peers} = Links) ->
    case Peers of
        #{Id := #peer{pid = Pid}} ->
            {false, Links};
        #{Id := Peer} ->
            #links{monitors = Monitors} = Unbound = unbind(Id, Links),
            Monitor = erlang:monitor(process, Pid),
            introduce(node(Pid), Unbound),
            _ = node(Pid) =/= node() andalso holt_janitor:peer_met(),
            ok = holt_heartbeat:watch(node(Pid)),
            {true, Unbound#links{
                peers = Peers#{
                    Id := Peer#peer{pid = Pid, monitor = Monitor, box = none}
                },
                monitors = Monitors#{Monitor => Id}
            }}
    end.

%% What a hello says of its sender: docs/internals/wire.md.
-spec policy(Hello :: binary()) -> non_neg_integer().
policy(<<16#48, _Min, _Max, Bytes/binary>>) ->
    {NameSize, Name} = number(Bytes),
    <<_:NameSize/binary, NodeBytes/binary>> = Name,
    {NodeSize, Node} = number(NodeBytes),
    <<_:NodeSize/binary, _Actor:64, _Creation:32, _Sessions:128, Policy:64, _/binary>> = Node,
    Policy.

%% The native code has found it to be well made.
-spec number(binary()) -> {non_neg_integer(), binary()}.
number(<<0:1, Low:7, Rest/binary>>) ->
    {Low, Rest};
number(<<1:1, Low:7, Rest/binary>>) ->
    {High, More} = number(Rest),
    {High bsl 7 bor Low, More}.

%% Tell hidden nodes of a new member: nobody else tells them which nodes there are.  One
%% that is too busy to hear it is told by the others.
-spec introduce(node(), links()) -> ok.
introduce(Node, Links) ->
    Hidden = erlang:nodes(hidden),
    lists:foreach(
        fun({_Member, Pid}) ->
            _ =
                lists:member(node(Pid), Hidden) andalso
                    holt_send:offer(Pid, {holt_nodes, [Node]})
        end,
        processes(Links)
    ).

-spec unbind(holt_nif:peer(), links()) -> links().
unbind(Id, #links{peers = Peers, monitors = Monitors} = Links) ->
    case Peers of
        #{Id := #peer{monitor = undefined}} ->
            Links;
        #{Id := #peer{monitor = Monitor} = Peer} ->
            true = erlang:demonitor(Monitor, [flush]),
            Links#links{
                peers = Peers#{Id := Peer#peer{pid = undefined, monitor = undefined}},
                monitors = maps:remove(Monitor, Monitors)
            }
    end.

%% @doc A process has ended; false: none of ours.  One that has ended in order is not waited for.
-spec down(reference(), Reason :: term(), links()) -> links() | false.
down(Monitor, Reason, #links{name = Name, monitors = Monitors} = Links) ->
    case Monitors of
        #{Monitor := Id} when Reason =:= noconnection ->
            part_id(Id, connection, Links);
        #{Monitor := Id} ->
            case holt_exit_reason:is_orderly(Reason) of
                true ->
                    part_id(Id, link, Links);
                false ->
                    _ = holt_nif:peer_down(Name, Id, replica),
                    unbind(Id, Links)
            end;
        #{} ->
            false
    end.

%% @doc A member has gone, or may no longer take part.
-spec part(member(), links()) -> links().
part(Member, #links{ids = Ids} = Links) ->
    case Ids of
        #{Member := Id} -> part_id(Id, link, Links);
        #{} -> Links
    end.

-spec part_id(holt_nif:peer(), link | connection, links()) -> links().
part_id(Id, What, #links{name = Name} = Links) ->
    _ = holt_nif:peer_down(Name, Id, What),
    forget(Id, Links).

%% @doc Drops the links to a node whose connection is lost.  Its members stay for now.
-spec node_down(node(), links()) -> links().
node_down(Node, #links{questioned = Questioned} = Links) ->
    Drop = fun(Id, Acc) -> part_id(Id, connection, Acc) end,
    Left = lists:foldl(Drop, node_back(Node, Links), ids_on(Node, Links)),
    Left#links{questioned = ordsets:add_element(Node, Questioned)}.

%% @doc Reports the lost nodes that the instance no longer waits for.  Call it after each poll.
-spec report_decided(links()) -> links().
report_decided(#links{questioned = []} = Links) ->
    Links;
report_decided(#links{name = Name, questioned = Questioned} = Links) ->
    IsDecided = fun(Node) -> holt_nif:question_ms(Name, Node) =:= 0 end,
    {Decided, Open} = lists:partition(IsDecided, Questioned -- erlang:nodes(connected)),
    lists:foreach(fun holt_reconnect:note_decided/1, Decided),
    Links#links{questioned = Open}.

-spec ids_on(node(), links()) -> [holt_nif:peer()].
ids_on(Node, #links{ids = Ids}) ->
    [Id || {{_, At}, Id} <- maps:to_list(Ids), At =:= Node].

-spec forget(holt_nif:peer(), links()) -> links().
forget(Id, Links) ->
    #links{peers = Peers, ids = Ids} = Unbound = unbind(Id, Links),
    {#peer{member = Member}, Rest} = maps:take(Id, Peers),
    Unbound#links{peers = Rest, ids = maps:remove(Member, Ids)}.

%% @doc Drops the members on a node that is connected but silent.
-spec node_silent(node(), LagMs :: non_neg_integer(), links()) -> links().
node_silent(Node, LagMs, #links{name = Name} = Links) ->
    Drop = fun(Id, Acc) ->
        _ = holt_nif:peer_silent(Name, Id, LagMs),
        forget(Id, set_aside(Id, Acc))
    end,
    lists:foldl(Drop, Links, ids_on(Node, Links)).

-spec set_aside(holt_nif:peer(), links()) -> links().
set_aside(Id, #links{peers = Peers, monitors = Monitors, stale = Stale} = Links) ->
    case map_get(Id, Peers) of
        #peer{monitor = undefined} ->
            Links;
        #peer{monitor = Monitor, member = {_, Node}} = Peer ->
            Links#links{
                peers = Peers#{Id := Peer#peer{pid = undefined, monitor = undefined}},
                monitors = maps:remove(Monitor, Monitors),
                stale = Stale#{Monitor => Node}
            }
    end.

%% @doc Removes the monitors of a node that is no longer silent, or has disconnected.
-spec node_back(node(), links()) -> links().
node_back(Node, #links{stale = Stale} = Links) ->
    Keep = fun(Monitor, At) -> At =/= Node orelse not erlang:demonitor(Monitor, [flush]) end,
    Links#links{stale = maps:filter(Keep, Stale)}.

%% @doc The native code has given up all peers.
-spec alone(links()) -> links().
alone(#links{peers = Peers} = Links) ->
    (lists:foldl(fun unbind/2, Links, maps:keys(Peers)))#links{peers = #{}, ids = #{}}.

%%--------------------------------------------------------------------
%% Messages

%% @doc Send, if that is possible at once: never wait for a link, never make one.
-spec send(pid() | {atom(), node()}, term(), links()) -> boolean().
send(To, Message, Links) ->
    is_lost(To, Links) orelse holt_send:offer(To, Message) =:= ok.

%% @doc Offers a routine message to {@link holt_packer}.  One that a test may drop is not packed.
-spec pack(pid(), {holt_data, binary(), binary()}, links()) -> boolean().
pack(To, Message, #links{loss = Loss}) ->
    Loss =:= none andalso holt_packer:take(To, Message).

%% @doc Returns whether a test drops the next message to this process.
-spec is_lost(pid() | {atom(), node()}, links()) -> boolean().
is_lost(To, #links{loss = Loss}) ->
    Loss =/= none andalso holt_loss:is_sent_lost(To, Loss).

%% @doc Is what has come to be taken as lost?
-spec received(term(), links()) -> {boolean(), links()}.
received(_Message, #links{loss = none} = Links) ->
    {false, Links};
received(Message, #links{loss = Loss} = Links) ->
    {IsLost, Next} = holt_loss:received(Message, Loss),
    {IsLost, Links#links{loss = Next}}.

%% @doc Look anew what is to get lost.
-spec reload_loss(links()) -> links().
reload_loss(Links) ->
    Links#links{loss = holt_loss:load()}.

%%--------------------------------------------------------------------
%% Members that are not reached

%% @doc Whatever is for this member waits from now on until it is taken.
%%
%% True: this is new.  One that distribution reaches needs no box and gets none.
-spec carry(member(), links()) -> {IsNew :: boolean(), links()}.
carry(Member, #links{name = Name} = Links) ->
    case find(Member, Links) of
        #peer{pid = Pid, box = Box} when is_pid(Pid); Box =/= none ->
            {false, Links};
        _ ->
            Known = know(holt_nif:peer_up(Name, Member), Member, Links),
            {true, set_box(holt_carried:new(), Member, Known)}
    end.

-spec find(member(), links()) -> #peer{} | none.
find(Member, #links{peers = Peers, ids = Ids}) ->
    case Ids of
        #{Member := Id} -> maps:get(Id, Peers);
        #{} -> none
    end.

-spec set_box(none | holt_carried:box(), member(), links()) -> links().
set_box(Box, Member, #links{peers = Peers, ids = Ids} = Links) ->
    case Ids of
        #{Member := Id} ->
            #{Id := Peer} = Peers,
            Links#links{peers = Peers#{Id := Peer#peer{box = Box}}};
        #{} ->
            Links
    end.

%% @doc Put a message into the box of a peer.  False: there is no room.
-spec put(holt_nif:peer(), holt_carried:message(), links()) -> {boolean(), links()}.
put(Id, Message, #links{name = Name, peers = Peers} = Links) ->
    #{Id := #peer{member = Member, box = Box} = Peer} = Peers,
    case holt_carried:put(holt_carried:encode({Name, node()}, Member, Message), Box) of
        full -> {false, Links};
        Fuller -> {true, Links#links{peers = Peers#{Id := Peer#peer{box = Fuller}}}}
    end.

%% @doc The next delta for a member.
-spec take(member(), links()) -> {{ok, binary()} | none, links()}.
take(Member, Links) ->
    case find(Member, Links) of
        #peer{box = Box} when Box =/= none ->
            {Answer, Left} = holt_carried:take(Box),
            {Answer, set_box(Left, Member, Links)};
        _ ->
            {none, Links}
    end.

%% @doc Something of this member has been brought, and what that is.
-spec brought(member(), holt_carried:message(), links()) -> {ok | {refused, atom()}, links()}.
brought(Member, {hello, Bytes}, #links{name = Name} = Links) ->
    case holt_nif:hello(Name, Member, Bytes) of
        Id when is_integer(Id) -> {ok, heard(Member, know(Id, Member, Links))};
        {_, Reason} -> {{refused, Reason}, Links}
    end;
brought(Member, {data, _, _}, Links) ->
    {ok, heard(Member, Links)}.

-spec heard(member(), links()) -> links().
heard(Member, Links) ->
    case find(Member, Links) of
        #peer{pid = undefined, box = none} -> set_box(holt_carried:new(), Member, Links);
        #peer{box = Box} when Box =/= none -> set_box(holt_carried:heard(Box), Member, Links);
        _ -> Links
    end.

%% @doc Has nothing come of this member for long?  Then it has gone; else it is to be asked again
%% after so many milliseconds.
-spec silent(member(), links()) -> {gone | pos_integer(), links()}.
silent(Member, Links) ->
    case find(Member, Links) of
        #peer{box = Box} when Box =/= none ->
            case holt_carried:silent_ms(Box) of
                Ms when Ms > 0 -> {Ms, Links};
                _ -> {gone, part(Member, Links)}
            end;
        _ ->
            {gone, Links}
    end.

%% @doc Is this member reached by deltas alone?
-spec is_carried(member(), links()) -> boolean().
is_carried(Member, Links) ->
    case find(Member, Links) of
        #peer{box = Box} -> Box =/= none;
        none -> false
    end.

%%--------------------------------------------------------------------
%% Looking

%% @doc Who is behind this link?
-spec member(holt_nif:peer(), links()) -> member() | undefined.
member(Id, #links{peers = Peers}) ->
    case Peers of
        #{Id := #peer{member = Member}} -> Member;
        #{} -> undefined
    end.

%% @doc Which process is behind this link?  Of one that is carried none.
-spec pid(holt_nif:peer(), links()) -> pid() | carried | undefined.
pid(Id, #links{peers = Peers}) ->
    case Peers of
        #{Id := #peer{box = Box}} when Box =/= none -> carried;
        #{Id := #peer{pid = Pid}} -> Pid;
        #{} -> undefined
    end.

%% @doc To whom there are links, whether or not they have answered.
-spec members(links()) -> [member()].
members(#links{ids = Ids}) ->
    maps:keys(Ids).

%% @doc Those who have, and their processes.
-spec processes(links()) -> [{member(), pid()}].
processes(#links{peers = Peers}) ->
    [{Member, Pid} || #peer{member = Member, pid = Pid} <- maps:values(Peers), is_pid(Pid)].

%% @doc The nodes of those who have.
-spec nodes(links()) -> [node()].
nodes(Links) ->
    lists:usort([node(Pid) || {_, Pid} <- processes(Links)]).

%% @doc Returns the nodes of the peers whose current process has not greeted.
-spec ungreeted(links()) -> [node()].
ungreeted(#links{peers = Peers}) ->
    [Node || #peer{member = {_, Node}, pid = undefined} <- maps:values(Peers)].
