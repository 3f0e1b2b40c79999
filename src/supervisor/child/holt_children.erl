%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The configuration of a supervisor on this node, and the interface of its scheduler.
-module(holt_children).

-export([process_name/1, set_config/1, forget/1, config/1, find_config/1]).
%% For keepers and their callers
-export([at/1, notify/2, static_name/1, notify_static/2, ask/2, offer/5, withdraw/3]).
-export([notify_observer/2, host_name/1, notify_host/1]).

-export_type([config/0]).

%% The keys of {@link holt_child_options:options()}, and these.
-type config() :: #{
    name := atom(),
    root := pid(),
    process := atom(),
    courier := atom(),
    table | pids | settings | states | reads => ets:tid(),
    atom() => term()
}.

%% @doc Returns the registered name of the scheduler.
-spec process_name(Name :: atom()) -> atom().
process_name(Name) ->
    case persistent_term:get({?MODULE, Name}, none) of
        #{process := Process} -> Process;
        none -> holt_atom:derive("holt.", Name, ".children")
    end.

%% @doc Stores the configuration.  A change makes the VM scan every process once.
-spec set_config(config()) -> ok.
set_config(#{name := Name} = Config) ->
    persistent_term:put({?MODULE, Name}, Config).

-spec forget(Name :: atom()) -> ok.
forget(Name) ->
    _ = persistent_term:erase({?MODULE, Name}),
    ok.

-spec config(Name :: atom()) -> config().
config(Name) ->
    persistent_term:get({?MODULE, Name}).

%% @doc Returns the configuration, if this node has had a supervisor of this name.
-spec find_config(Name :: term()) -> {ok, config()} | error.
find_config(Name) ->
    case persistent_term:get({?MODULE, Name}, none) of
        none -> error;
        Config -> {ok, Config}
    end.

%% @doc Returns the address of a member's scheduler.
-spec at(holt_nif:member()) -> {atom(), node()}.
at({Name, Node}) ->
    {process_name(Name), Node}.

%% @doc Sends a message to the local scheduler, if there is one.
-spec notify(Name :: atom(), term()) -> ok.
notify(Name, Message) ->
    _ = [Pid ! Message || Pid <- [whereis(map_get(process, config(Name)))], is_pid(Pid)],
    ok.

%% @doc Returns the registered name of the process of {@link holt_static}.
-spec static_name(Name :: atom()) -> atom().
static_name(Name) ->
    holt_atom:derive("holt.", Name, ".static").

%% @doc Sends a message to that process, if there is one.
-spec notify_static(Name :: atom(), members | {static, Id :: term()}) -> ok.
notify_static(Name, Message) ->
    _ = [Pid ! Message || Pid <- [whereis(static_name(Name))], is_pid(Pid)],
    ok.

%% @doc Returns the registered name of the process that hosts the entities of a type's supervisor.
-spec host_name(Name :: atom()) -> atom().
host_name(Name) ->
    holt_atom:derive("holt.", Name, ".host").

%% @doc Notifies that process, if there is one, that the members or the quorum have changed.
-spec notify_host(Name :: atom()) -> ok.
notify_host(Name) ->
    _ = [Pid ! members || Pid <- [whereis(host_name(Name))], is_pid(Pid)],
    ok.

%% @doc Tells a singleton that its process has exited, or that a keeper is about to end its record.
-spec notify_observer(Name :: atom(), {exited, Reason :: term()} | {ended, Keeper :: pid()}) -> ok.
notify_observer(Name, Event) ->
    case config(Name) of
        #{observer := Observer} -> gen_server:cast(Observer, Event);
        #{} -> ok
    end.

%% @doc Asks a scheduler, and waits as long as it takes.  Returns `down' if there is none.
-spec ask(holt_nif:member(), term()) -> term().
ask(Member, Request) ->
    try
        holt_remote:server_call(at(Member), Request, infinity)
    catch
        exit:_ -> down
    end.

%% @doc Offers a child to a member, or repeats the offer.  The reference is the calling keeper's
%% monitor of the member's scheduler.  The keeper gets `{Ref, accepted | queued | refused}'.
-spec offer(Name :: atom(), holt_nif:member(), Id :: term(), Terms :: term(), reference()) -> ok.
offer(Name, To, Id, Terms, Ref) ->
    _ = erlang:send(at(To), {offer, Id, Terms, {{Name, node()}, self(), Ref}}, [noconnect]),
    ok.

-spec withdraw(holt_nif:member(), Id :: term(), reference()) -> ok.
withdraw(To, Id, Ref) ->
    true = demonitor(Ref, [flush]),
    _ = erlang:send(at(To), {withdraw, Id, Ref}, [noconnect]),
    ok.
