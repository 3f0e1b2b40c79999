%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices a hot upgrade of a type's module, so that no entity runs the new code on a value
%% that has missed `code_change/3'.
%%
%% The release handler lists the processes of a module, suspends them, and then changes the code.
%% It misses an entity that is activated after the listing, or that is too busy to be suspended.
%%
%% This process counts as one of the module's, and is suspended before the entities because it is
%% higher in the tree.  If the code changes while it is suspended, and either version has
%% `code_change/3', the type is in its next <em>generation</em> from that instant.  An entity notes
%% the generation of its value.  One that is behind is passivated before its next callback, and its
%% successor loads the stored state.  A plain reload starts no generation.
-module(holt_entity_relup).

-export([child_spec/1, is_under_way/1, note_generation/1, is_behind/1]).
%% For proc_lib and sys
-export([start_link/1, init/2, system_continue/3, system_terminate/4, system_code_change/4]).

-type config() :: holt_entity_config:config().
-type generation() :: non_neg_integer().
%% During an upgrade, the status describes the code from before it.
-type status() :: generation() | {generation(), Md5 :: binary(), HasCodeChange :: boolean()}.

-spec child_spec(config()) -> supervisor:child_spec().
child_spec(#{name := Module} = Config) ->
    #{id => relup, start => {?MODULE, start_link, [Config]}, modules => [Module]}.

-spec is_under_way(config()) -> boolean().
is_under_way(Config) ->
    is_tuple(status(Config)).

%% @doc Notes that the calling entity's value belongs to the code that is loaded now.
-spec note_generation(config()) -> ok.
note_generation(Config) ->
    _ = put(?MODULE, generation(Config)),
    ok.

%% @doc Returns whether the caller is an entity that has missed an upgrade.
-spec is_behind(config()) -> boolean().
is_behind(Config) ->
    case get(?MODULE) of
        undefined -> false;
        Noted -> Noted < generation(Config)
    end.

-spec generation(config()) -> generation().
generation(#{name := Module} = Config) ->
    case status(Config) of
        {Before, Md5, HadCodeChange} ->
            IsReplaced = Module:module_info(md5) =/= Md5,
            case IsReplaced andalso (HadCodeChange orelse has_code_change(Module)) of
                true -> Before + 1;
                false -> Before
            end;
        Generation ->
            Generation
    end.

-spec has_code_change(module()) -> boolean().
has_code_change(Module) ->
    holt_entity_code:is_defined(Module, code_change, 3).

%% Each callback reads the status, and an atom is the fastest key.
-spec status(config()) -> status().
status(#{host := Key}) ->
    persistent_term:get(Key, 0).

-spec begin_upgrade(config()) -> ok.
begin_upgrade(#{name := Module, host := Key} = Config) ->
    Status = {generation(Config), Module:module_info(md5), has_code_change(Module)},
    persistent_term:put(Key, Status).

-spec finish_upgrade(config()) -> ok.
finish_upgrade(#{host := Key} = Config) ->
    case is_under_way(Config) of
        true -> persistent_term:put(Key, generation(Config));
        false -> ok
    end.

%% @private
-spec start_link(config()) -> {ok, pid()}.
start_link(Config) ->
    {ok, proc_lib:spawn_link(?MODULE, init, [self(), Config])}.

%% @private
%% The type may have been stopped during an upgrade.
-spec init(Parent :: pid(), config()) -> no_return().
init(Parent, Config) ->
    system_continue(Parent, [], Config).

%% @private
-spec system_continue(Parent :: pid(), [sys:dbg_opt()], config()) -> no_return().
system_continue(Parent, Debug, Config) ->
    ok = finish_upgrade(Config),
    receive
        {system, From, suspend} ->
            ok = begin_upgrade(Config),
            sys:handle_system_msg(suspend, From, Parent, ?MODULE, Debug, Config);
        {system, From, Request} ->
            sys:handle_system_msg(Request, From, Parent, ?MODULE, Debug, Config);
        _Unknown ->
            system_continue(Parent, Debug, Config)
    end.

%% @private
-spec system_terminate(Reason :: term(), pid(), [sys:dbg_opt()], config()) -> no_return().
system_terminate(Reason, _Parent, _Debug, _Config) ->
    exit(Reason).

%% @private
%% A `version' that was given as a number stays until the type restarts.
-spec system_code_change(config(), module(), OldVsn :: term(), Extra :: term()) -> {ok, config()}.
system_code_change(#{name := Module, version := Version} = Config, _Module, _OldVsn, _Extra) ->
    case {Config, holt_entity_code:is_defined(Module, migrate, 2)} of
        {#{version_fun := none}, true} -> ok = holt_entity_log:version_kept(Module, Version);
        _ -> ok
    end,
    {ok, Config}.
