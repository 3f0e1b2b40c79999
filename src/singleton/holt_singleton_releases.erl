%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets the singletons of a stopping node release their leases side by side.  A slow database
%% would otherwise cost its time limit for each of them.
%%
%% A singleton waits a moment for its release, so with a healthy database the successors start in
%% the tree's order.  The last singleton of an application and a pool waits for all releases, which
%% keeps that pool running for them.
-module(holt_singleton_releases).

-export([join/1, start/2, leave/1]).

%% After this time the stop goes on beside the release.
-define(BRIEF_MS, 250).

-type config() :: holt_singleton_sup:config().
-type group() :: {Application :: pid(), Writer :: atom()}.

%% @doc Notes that the calling process will call {@link leave/1}.
-spec join(config()) -> ok.
join(#{name := Name} = Config) ->
    holt_node_facts:put({?MODULE, Name}, {group(Config), self()}).

%% @doc Runs a release.  If the node is stopping, that may go on after the return.
-spec start(config(), Release :: fun(() -> ok)) -> ok.
start(#{store := Store} = Config, Release) ->
    %% A store's own processes stop with the singleton.
    case holt_node_stop:is_stopping() andalso holt_entity_store:child_specs(Store) =:= [] of
        true ->
            Pid = spawn(Release),
            ok = add([Pid], group(Config)),
            await(Pid, ?BRIEF_MS);
        false ->
            Release()
    end.

%% Singletons under a dynamic supervisor stop at the same time, and each may have taken the list.
-spec add([pid()], group()) -> ok.
add(Pids, Group) ->
    case holt_node_facts:put_new({?MODULE, Group}, Pids) orelse whereis(holt_sup) =:= undefined of
        true -> ok;
        false -> add(Pids ++ holt_node_facts:take({?MODULE, Group}, []), Group)
    end.

%% @doc Waits for the releases, unless another singleton will.  It writes before it reads, so of two
%% that leave at once at least one waits.
-spec leave(config()) -> ok.
leave(#{name := Name} = Config) ->
    Group = group(Config),
    ok = holt_node_facts:forget({?MODULE, Name}, {Group, self()}),
    Others = [holt_node_facts:get({?MODULE, Other}) || {Other, _OrphanMs} <- holt_nif:instances()],
    case [Pid || {Its, Pid} <- Others, Its =:= Group, is_process_alive(Pid)] of
        [] ->
            Releases = holt_node_facts:take({?MODULE, Group}, []),
            lists:foreach(fun(Pid) -> await(Pid, infinity) end, Releases);
        [_ | _] ->
            ok
    end.

-spec group(config()) -> group().
group(#{store := Store}) ->
    {group_leader(), holt_entity_store:writer(Store)}.

-spec await(pid(), timeout()) -> ok.
await(Pid, Ms) ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after Ms ->
        true = demonitor(Monitor, [flush]),
        ok
    end.
