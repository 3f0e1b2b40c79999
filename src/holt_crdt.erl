%% SPDX-License-Identifier: Apache-2.0
%% @doc A map that a cluster shares: data of your own, which no process has.
%%
%% A map is started on each node that takes part, under the same name, and there are as many as
%% you like:
%%
%% ```
%%   {ok, _} = holt_crdt:start_link(#{name => my_flags}),
%%   ok = holt_crdt:put(my_flags, new_checkout, true),
%%   {ok, true} = holt_crdt:get(my_flags, new_checkout),
%%   ok = holt_crdt:delete(my_flags, new_checkout).
%% '''
%%
%% Reading and putting work on this node's copy, in the calling process; the other members have
%% what was put a moment later.  No call waits for another node, and each goes on while the nodes
%% are cut off from each other; when they meet again all come to have the same:
%%
%% <ul>
%% <li>of several values put under a key at the same time, the one that was put last;</li>
%% <li>what was put beside a {@link delete/2} that had not seen it.</li>
%% </ul>
%%
%% Entries stay when the node that has put them goes, as long as another member has them.  They
%% are in memory only: with the last member they are gone.
%%
%% Keys are any terms without funs, compared as by `=:='; values are any terms.  Where a map is
%% asked for, the pid of its root process on this node will do.  Wrong use raises `badarg', and the
%% shell says what was wrong.  {@link holt_cluster} tells of members, and how they are.
-module(holt_crdt).

-include("holt_badarg.hrl").

%% Instances
-export([start_link/1, child_spec/1, stop/1, stop/2, stop/3, set_neighbours/2]).
%% Entries
-export([put/3, get/2, get/3, delete/2, count/1, to_list/1, fold/3]).
%% Watching
-export([subscribe/2, subscribe/3, unsubscribe/2]).
%% Without Erlang distribution
-export([take_delta/2, merge/2]).

-export_type([map_name/0, key/0, value/0, options/0, diff/0]).

%% Or the pid of its root process on this node.
-type map_name() :: atom() | pid().
%% Any term without funs.
-type key() :: term().
-type value() :: term().
%% `name' is needed; what else there is: {@link start_link/1}.
-type options() :: holt_options:options().
-type diff() :: holt_diffs:diff().

%% How long a neighbour may take to say its name.
-define(NAME_MS, 5000).

%%--------------------------------------------------------------------
%% Instances

%% @doc Start a map on this node and link to it.
%%
%% Options, as map, proplist or keyword list:
%% <ul>
%% <li>`name': an atom, needed. The same on every node that takes part.</li>
%% <li>`members': `auto', the default: all connected nodes that run this map; or a list of
%%     nodes, of names on this node, of `{Name, Node}', to which this one is added.</li>
%% <li>`on_diffs': a fun, or `{Module, Function, Arguments}', that is called with a list of
%%     changes, `[{put, Key, Value} | {delete, Key}]'; it comes behind the arguments. It is told
%%     all that is there, and then what changes on whatever node, in order. It runs in a process
%%     of its own; what it raises is logged.</li>
%% <li>`settle_ms', `orphan_ms', `replica_restart_ms', `probe_ms', `vouch_ms', `flap_ms_max',
%%     `forget_after_ms', `clock_bound_ms', `vector_interval_ms', `window_bytes',
%%     `message_bytes_max', `key_bytes_max', `value_bytes_max', `subscriber_messages_max': as of
%%     a registry, {@link holt_registry:start_link/1}.</li>
%% </ul>
%%
%% The pid is that of the root process, registered as `name'.  When it ends with `normal',
%% `shutdown' or `{shutdown, _}' the map ends here, and the other members keep what it had.  When
%% it crashes the map waits for `orphan_ms', and goes on when it is started again by then.
-spec start_link(options()) ->
    {ok, pid()} | {error, {already_started, pid()} | {not_started, holt} | term()}.
start_link(Options) ->
    case holt_options:parse_map(Options) of
        {ok, Config} -> holt_instance:start_link(Config);
        {error, Cause} -> ?BADARG(Cause, [Options])
    end.

%% @doc How a supervisor starts this map.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    holt_instance:child_spec(?MODULE, Options).

%%% @equiv stop(Map, normal, infinity)
-spec stop(map_name()) -> ok.
stop(Map) ->
    ?ANSWER(do_stop(name(Map), normal, infinity), [Map]).

%% @equiv stop(Map, Reason, infinity)
-spec stop(map_name(), Reason :: term()) -> ok.
stop(Map, Reason) ->
    ?ANSWER(do_stop(name(Map), Reason, infinity), [Map, Reason]).

%% @doc Stop the map on this node.  The other members keep what was put here.
-spec stop(map_name(), Reason :: term(), timeout()) -> ok.
stop(Map, Reason, Timeout) ->
    ?ANSWER(do_stop(name(Map), Reason, Timeout), [Map, Reason, Timeout]).

%% @doc Make one of this map and others: from now on all have the same entries.
%%
%% A neighbour is a node, for the map of the same name there; the name of another map on this
%% node; `{Name, Node}'; or the pid of the root process of a map, on whatever node.  This map may
%% be among them.  Once is enough, for both directions, and those who are neighbours already stay:
%% to part with one see {@link holt_cluster:set_members/2}.  With `[]' this map goes on alone, with
%% what it has.
%%
%% One that is not there yet becomes a neighbour when it is.  holt connects no nodes: to that of a
%% neighbour there has to be a link.  Errors are about pids, whose names are not known.
-spec set_neighbours(map_name(), [holt_cluster:named() | pid()]) ->
    ok | {error, timeout | {no_instance | unreachable, node()}}.
set_neighbours(Map, Neighbours) ->
    Name = name(Map),
    case holt_nif:size(Name) of
        {invalid, Cause} -> ?BADARG(Cause, [Map, Neighbours]);
        _ when Neighbours =:= [] -> changed(holt_cluster:leave(Name));
        _ ->
            case members(Name, Neighbours) of
                {ok, Members} -> join_each(Name, Members);
                {error, Reason} -> {error, Reason};
                invalid -> ?BADARG(not_neighbours, [Map, Neighbours])
            end
    end.

%%--------------------------------------------------------------------
%% Entries

%% @doc Put a value under a key, in the place of what is there.
%%
%% Every later {@link get/2} on this node finds it, that of others a moment later.
-spec put(map_name(), key(), value()) -> ok.
put(Map, Key, Value) ->
    case holt_nif:put(name(Map), Key, holt_value:encode(Value)) of
        ok -> ok;
        {_, Cause} -> ?BADARG(Cause, [Map, Key, Value])
    end.

%% @doc The value of a key, as from `maps:find/2'.
-spec get(map_name(), key()) -> {ok, value()} | error.
get(Map, Key) ->
    ?ANSWER(holt_read:entry(name(Map), Key), [Map, Key]).

%% @doc The value of a key, or a default if there is none, as from `maps:get/3'.
-spec get(map_name(), key(), Default) -> value() | Default when Default :: term().
get(Map, Key, Default) ->
    case holt_read:entry(name(Map), Key) of
        {ok, Value} -> Value;
        error -> Default;
        {invalid, Cause} -> ?BADARG(Cause, [Map, Key, Default])
    end.

%% @doc Take a key away, if it is there.  What another node puts under it at the same time stays.
-spec delete(map_name(), key()) -> ok.
delete(Map, Key) ->
    case holt_nif:delete(name(Map), Key) of
        {invalid, Cause} -> ?BADARG(Cause, [Map, Key]);
        _ -> ok
    end.

%% @doc How many keys are there?
-spec count(map_name()) -> non_neg_integer().
count(Map) ->
    ?ANSWER(holt_nif:size(name(Map)), [Map]).

%% @doc All entries, in no order.  What comes or goes meanwhile may be there or not.
-spec to_list(map_name()) -> [{key(), value()}].
to_list(Map) ->
    ?ANSWER(holt_read:pairs(name(Map)), [Map]).

%% @doc Fold over all entries, `{Key, Value}', in no order, without a copy of all of them.  What
%% comes or goes meanwhile may be there or not.
-spec fold(map_name(), fun(({key(), value()}, Acc) -> Acc), Acc) -> Acc.
fold(Map, Fun, Acc) when is_function(Fun, 2) ->
    case holt_read:fold_pairs(name(Map), Fun, Acc) of
        {ok, Result} -> Result;
        {invalid, Cause} -> ?BADARG(Cause, [Map, Fun, Acc])
    end;
fold(Map, Fun, Acc) ->
    ?BADARG(not_a_fold, [Map, Fun, Acc]).

%%--------------------------------------------------------------------
%% Watching

%% @equiv subscribe(Map, What, #{})
-spec subscribe(map_name(), all | {key, key()} | {prefix, binary()}) -> reference().
subscribe(Map, What) ->
    ?ANSWER(holt_events:subscribe(name(Map), entries, What, #{}), [Map, What]).

%% @doc Be told of changes: of all keys, of one, or of those that are binaries and begin so.
%%
%% The calling process gets `{holt, Ref, Token, Events}', as from {@link
%% holt_registry:subscribe/3}, which has the same options.  Events are
%% <ul>
%% <li>`#{type := put, key, value}', with `previous', the value before, if there was one, or with
%%     `initial => true' if it was there at the beginning;</li>
%% <li>`#{type := deleted, key, previous}';</li>
%% <li>`#{type := missed}': more has changed than could be told; read the map, and go on.</li>
%% </ul>
-spec subscribe(map_name(), all | {key, key()} | {prefix, binary()}, map() | list()) ->
    reference().
subscribe(Map, What, Options) ->
    ?ANSWER(holt_events:subscribe(name(Map), entries, What, Options), [Map, What, Options]).

%% @doc No longer.  Messages that are on their way are taken out of the mailbox.
-spec unsubscribe(map_name(), reference()) -> ok.
unsubscribe(Map, Ref) ->
    ?ANSWER(holt_events:unsubscribe(name(Map), Ref), [Map, Ref]).

%%--------------------------------------------------------------------
%% Without Erlang distribution

%% @doc What is to be brought to a map that distribution does not reach; `none': nothing, by now.
%%
%% Whoever has a way to a neighbour, by HTTP, a queue or a serial line, can carry the two maps to
%% the same entries: take deltas here and {@link merge/2} them there, and the other way round, until
%% both sides have none.  They may get lost, come twice or in another order.
%%
%% The neighbour is `{Name, Node}', its name and node as they are over there.  From then on it is a
%% member that is reached this way alone, until nothing has come from it for a minute; then the next
%% delta, either way, makes it one again.
-spec take_delta(map_name(), Neighbour :: {Name :: atom(), node()}) ->
    {ok, Delta :: binary()} | none.
take_delta(Map, {Name, Node} = Neighbour) when is_atom(Name), is_atom(Node) ->
    Own = name(Map),
    case holt_nif:size(Own) of
        {invalid, Cause} ->
            ?BADARG(Cause, [Map, Neighbour]);
        _ when Neighbour =:= {Own, node()} ->
            ?BADARG(not_another_map, [Map, Neighbour]);
        _ ->
            case holt_replica:take_delta(Own, Neighbour) of
                {ok, Delta} -> Delta;
                {error, _} -> none
            end
    end;
take_delta(Map, Neighbour) ->
    ?BADARG(not_another_map, [Map, Neighbour]).

%% @doc Take in what {@link take_delta/2} gave for this map elsewhere.
%%
%% Any number of times, and in any order.  What is refused does no harm: `stale' is from before the
%% other side began anew, `not_for_us' is for another map, `malformed' is no delta.  A delta says by
%% itself from whom it is: let in whom you trust.
-spec merge(map_name(), Delta :: binary()) -> ok | {error, Reason :: atom()}.
merge(Map, Delta) when is_binary(Delta) ->
    Name = name(Map),
    case holt_nif:size(Name) of
        {invalid, Cause} ->
            ?BADARG(Cause, [Map, Delta]);
        _ ->
            case holt_replica:merge(Name, Delta) of
                {ok, Answer} -> Answer;
                {error, Reason} -> {error, Reason}
            end
    end;
merge(Map, Delta) ->
    ?BADARG(not_a_binary, [Map, Delta]).

%%--------------------------------------------------------------------
%% Internal

%% What is no map is none for the native code, too.
-spec name(term()) -> term().
name(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, registered_name) of
        {registered_name, Name} -> Name;
        _ -> Pid
    end;
name(Map) ->
    Map.

%% Nothing but a map: the name may be that of a registry.
-spec do_stop(term(), term(), timeout()) -> ok | holt_nif:invalid().
do_stop(Name, Reason, Timeout) ->
    case holt_nif:size(Name) of
        {invalid, Cause} -> {invalid, Cause};
        _ -> holt_instance:stop(Name, Reason, Timeout)
    end.

-spec members(atom(), term()) ->
    {ok, [holt_nif:member()]} | {error, {no_instance | unreachable, node()}} | invalid.
members(Name, Neighbours) ->
    try [neighbour(Neighbour) || Neighbour <- Neighbours] of
        Named ->
            case {[Reason || {error, Reason} <- Named], holt_options:members(Name, Named)} of
                {[Reason | _], _} -> {error, Reason};
                {[], error} -> invalid;
                {[], Members} -> Members
            end
    catch
        error:_ -> invalid
    end.

%% A pid does not say by which name others know it.
-spec neighbour(pid() | term()) -> term() | {error, {no_instance | unreachable, node()}}.
neighbour(Pid) when is_pid(Pid) ->
    case holt_instance:member(Pid, ?NAME_MS) of
        {ok, Member} -> Member;
        {error, Reason} -> {error, {Reason, node(Pid)}}
    end;
neighbour(Neighbour) ->
    Neighbour.

-spec join_each(atom(), [holt_nif:member()]) -> ok | {error, timeout | {no_instance, node()}}.
join_each(_Name, []) ->
    ok;
join_each(Name, [Member | Members]) ->
    Joined =
        case holt_cluster:join(Name, Member) of
            %% It is let in, and comes by itself.
            {error, {_, _}} -> holt_replica:change_members(Name, {join, [Member], none});
            Answer -> Answer
        end,
    case changed(Joined) of
        ok -> join_each(Name, Members);
        Error -> Error
    end.

%% It has ended meanwhile.
-spec changed(ok | {error, Reason}) -> ok | {error, Reason | {no_instance, node()}}.
changed({error, no_instance}) ->
    {error, {no_instance, node()}};
changed(Answer) ->
    Answer.
