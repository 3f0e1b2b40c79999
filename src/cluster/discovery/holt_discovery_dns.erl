%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_discovery} source that polls DNS, as for a Kubernetes headless service.
%%
%% <ul>
%% <li>`query' (required): the name to look up, a list of names, or `ignore' to look up nothing. A
%%     name may be given as `{Basename, Name}'. The resolver's search domains apply.</li>
%% <li>`type': `a' and `aaaa' give the nodes `Basename@Address', `srv' gives `Basename@Target'.
%%     The default is `a', or `aaaa' if distribution uses IPv6. The port of an SRV record is not
%%     used, and with short names only the first label of its target is.</li>
%% <li>`basename': the part of the nodes' names before the `@'; by default that of this node. With
%%     `{prefix, Text}', the epmd of each host is asked for the names that begin with `Text'. Use
%%     that if the base name changes with each deploy.</li>
%% <li>`interval_ms' (2,000): the time between lookups.</li>
%% </ul>
%%
%% Lookups use `inet_res', which caches records for their TTL. A failed lookup is repeated within
%% two seconds, and the previous answer stays in use.
-module(holt_discovery_dns).

-compile({parse_transform, holt_doc}).

-behaviour(holt_discovery).

-include_lib("kernel/include/logger.hrl").

-export([validate/1, init/1, poll/1, handle_info/2]).
%% For spawn
-export([look/1]).

-define(TIMEOUT_MS, 5000).
-define(RETRY_MS, 2000).

-type basename() :: own | string() | {prefix, string()}.
-type answer(Value) :: {Value, ok | {error, term()}}.

-record(state, {
    queries :: [{basename(), Name :: string()}],
    type :: holt_dns_lookup:type(),
    interval_ms :: pos_integer(),
    %% The last good answers of DNS and of epmd, and the outcome of the last request.
    hosts = #{} :: #{Name :: string() => answer([Host :: string()])},
    names = #{} :: #{Host :: string() => answer([Basename :: string()])},
    %% The monitor of the process that looks for similar base names, or `warned'.
    similar = none :: none | reference() | warned
}).

%% @private
-spec validate(map()) -> {ok, map()} | {error, holt_discovery:invalid()}.
validate(Options) ->
    Default = maps:get(holt_discovery_attempt:family(), #{inet => a, inet6 => aaaa}),
    holt_discovery_options:validate(Options, [
        {query, required, {parse, fun queries/1},
            "a DNS name as a string, a list of them, or ignore"},
        {type, Default, {one_of, [a, aaaa, srv]}},
        {basename, own, {parse, fun basename/1},
            "the part of a node name before the @, or " ++
                holt_syntax:hint("{prefix, Text}", "{:prefix, text}")},
        {interval_ms, 2000, {integer, 100, 3600000}}
    ]).

-spec queries(term()) -> [{basename() | default, string()}].
queries(ignore) -> [];
queries([First | _] = Queries) when not is_integer(First) -> lists:map(fun query/1, Queries);
queries(Query) -> [query(Query)].

-spec query(term()) -> {basename() | default, string()}.
query({Basename, Name}) -> {basename(Basename), holt_discovery_options:text(Name)};
query(Name) -> {default, holt_discovery_options:text(Name)}.

-spec basename(term()) -> string() | {prefix, string()}.
basename({prefix, Prefix}) -> {prefix, name_part(Prefix)};
basename(Name) -> name_part(Name).

-spec name_part(term()) -> string().
name_part(Atom) when is_atom(Atom), Atom =/= nil, Atom =/= undefined, Atom =/= false ->
    name_part(atom_to_list(Atom));
name_part(Value) ->
    Text = holt_discovery_options:text(Value),
    false = lists:member($@, Text),
    Text.

%% @private
-spec init(map()) -> {ok, #state{}}.
init(#{query := Queries, type := Type, basename := Basename, interval_ms := Ms}) ->
    Complete = fun
        ({default, Name}) -> {Basename, Name};
        (Query) -> Query
    end,
    {ok, #state{queries = lists:map(Complete, Queries), type = Type, interval_ms = Ms}}.

%% @private
-spec poll(#state{}) -> {holt_discovery:result(), timeout(), #state{}}.
poll(#state{queries = []} = State) ->
    {{ok, []}, infinity, State};
poll(#state{interval_ms = Ms} = State) ->
    case is_alive() of
        true -> report(ask_epmd(ask_dns(State)), State);
        false -> {{error, not_distributed}, min(Ms, ?RETRY_MS), State}
    end.

%% @private
-spec handle_info(term(), #state{}) -> {unchanged, #state{}}.
handle_info({'DOWN', Monitor, process, _, {warned, true}}, #state{similar = Monitor} = State) ->
    {unchanged, State#state{similar = warned}};
handle_info({'DOWN', Monitor, process, _, _}, #state{similar = Monitor} = State) ->
    {unchanged, State#state{similar = none}};
handle_info(_Message, State) ->
    {unchanged, State}.

%%--------------------------------------------------------------------
%% Asking

-spec ask_dns(#state{}) -> #state{}.
ask_dns(#state{queries = Queries, type = Type, hosts = Before} = State) ->
    Lookup = fun(Name) ->
        case holt_dns_lookup:records(Name, Type, ?TIMEOUT_MS) of
            {ok, Records} -> {ok, [host(Type, Record) || Record <- Records]};
            {error, Reason} -> {error, Reason}
        end
    end,
    Names = lists:usort([Name || {_, Name} <- Queries]),
    State#state{hosts = update(holt_parallel:map(Lookup, Names, ?TIMEOUT_MS), Before)}.

-spec host(holt_dns_lookup:type(), holt_dns_lookup:dns_record()) -> string().
host(srv, {_Priority, _Weight, _Port, Target}) ->
    case net_kernel:longnames() of
        true -> string:trim(Target, trailing, ".");
        _ -> hd(string:split(Target, "."))
    end;
host(_Type, Address) ->
    [_ | _] = inet:ntoa(Address).

-spec ask_epmd(#state{}) -> #state{}.
ask_epmd(#state{queries = Queries, names = Before} = State) ->
    Hosts = [Host || {{prefix, _}, Name} <- Queries, Host <- hosts(Name, State)],
    State#state{names = update(holt_discovery_epmd:names(lists:usort(Hosts)), Before)}.

%% A request that has failed keeps its previous answer.
-spec update([{Key, {ok, list()} | {error, term()}}], Answers) -> Answers when
    Answers :: #{Key => answer(list())}.
update(Results, Before) ->
    Update = fun
        (_Key, {ok, Value}) -> {Value, ok};
        (Key, Error) -> {element(1, maps:get(Key, Before, {[], ok})), Error}
    end,
    maps:map(Update, maps:from_list(Results)).

-spec hosts(Name :: string(), #state{}) -> [string()].
hosts(Name, #state{hosts = Hosts}) ->
    element(1, map_get(Name, Hosts)).

%%--------------------------------------------------------------------
%% The result

%% If some requests fail, the nodes that the others have found are still connected.  If they have
%% found no peer, the poll has failed, so that a booting node waits.
-spec report(#state{}, Before :: #state{}) -> {holt_discovery:result(), pos_integer(), #state{}}.
report(#state{queries = Queries, interval_ms = Ms} = State, Before) ->
    Nodes = lists:flatmap(fun(Query) -> nodes_of(Query, State) end, Queries),
    IsAnswered = lists:keymember(ok, 2, maps:values(State#state.hosts)),
    HasPeer = lists:any(fun(Node) -> Node =/= node() end, Nodes),
    case failures(State) of
        [] ->
            {{ok, Nodes}, Ms, look_for_similar(State)};
        Failures when IsAnswered, HasPeer ->
            lists:foreach(fun log_failure/1, Failures -- failures(Before)),
            {{ok, Nodes}, min(Ms, ?RETRY_MS), look_for_similar(State)};
        [First | _] ->
            {{error, First}, min(Ms, ?RETRY_MS), State}
    end.

-spec nodes_of({basename(), Name :: string()}, #state{}) -> [node()].
nodes_of({Basename, Name}, State) ->
    Texts = [
        unicode:characters_to_binary([Base, $@, Host])
     || Host <- hosts(Name, State), Base <- basenames(Basename, Host, State)
    ],
    Valid = lists:filter(fun holt_node_name:is_valid/1, Texts),
    [Node || {ok, Node} <- lists:map(fun holt_node_name:to_atom/1, Valid)].

-spec basenames(basename(), Host :: string(), #state{}) -> [string()].
basenames(own, _Host, _State) ->
    [element(1, holt_node_name:split(node()))];
basenames({prefix, Prefix}, Host, #state{names = Names}) ->
    [Base || Base <- element(1, map_get(Host, Names)), lists:prefix(Prefix, Base)];
basenames(Base, _Host, _State) ->
    [Base].

-spec failures(#state{}) -> [{Reason :: term(), holt_dns_lookup:type() | epmd, string()}].
failures(#state{type = Type, hosts = Hosts, names = Names}) ->
    [{Reason, Type, Name} || {Name, {_, {error, Reason}}} <- maps:to_list(Hosts)] ++
        [{Reason, epmd, Host} || {Host, {_, {error, Reason}}} <- maps:to_list(Names)].

-spec log_failure({Reason :: term(), holt_dns_lookup:type() | epmd, string()}) -> ok.
log_failure(Failure) ->
    case holt_log:may_say(holt_discovery, callbacks) of
        true ->
            ?LOG_WARNING(
                "holt: discovery by ~ts failed in part: ~ts; retrying",
                [holt_error:name(?MODULE), holt_error:show(Failure, 30)],
                holt_log:meta()
            );
        false ->
            ok
    end.

%% Another process looks, so that a host that does not answer delays no lookup.
-spec look_for_similar(#state{}) -> #state{}.
look_for_similar(#state{similar = none, queries = Queries} = State) ->
    Exact = [Query || {Basename, _} = Query <- Queries, not is_tuple(Basename)],
    Nodes = lists:flatmap(fun(Query) -> nodes_of(Query, State) end, Exact),
    case lists:usort(Nodes) -- nodes([this, connected]) of
        [] ->
            State;
        Missing ->
            {_, Monitor} = spawn_monitor(?MODULE, look, [Missing]),
            State#state{similar = Monitor}
    end;
look_for_similar(State) ->
    State.

%% @private
-spec look([node()]) -> no_return().
look(Nodes) ->
    exit({warned, holt_discovery_epmd:warn_of_similar(Nodes)}).
