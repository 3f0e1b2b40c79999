%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the parts of a {@link holt_names} instance: its scope of groups and its supervisor.
-module(holt_parts).

-export([publish/1, settings/1, supervisor/1, all/1, each/3, name/2, members/2]).

-export_type([id/0]).

-type id() :: groups | processes.

%% @doc Records whether the instance that is starting has parts.
-spec publish(holt_options:config()) -> ok.
publish(#{name := Name, parts := #{processes := #{children := #{names := Settings}}}}) ->
    persistent_term:put({?MODULE, Name}, Settings);
publish(#{name := Name}) ->
    _ = persistent_term:erase({?MODULE, Name}),
    ok.

%% @doc Returns the settings of a running instance.
-spec settings(Instance :: term()) -> holt_named:settings() | {invalid, no_instance}.
settings(Name) ->
    Settings = persistent_term:get({?MODULE, Name}, none),
    case Settings =/= none andalso holt_nif:is_open(Name) of
        true -> Settings;
        false -> {invalid, no_instance}
    end.

%% @doc Returns the supervisor of a names instance, and any other name as it is.
-spec supervisor(Instance) -> atom() | Instance.
supervisor(Name) ->
    case persistent_term:get({?MODULE, Name}, none) of
        #{supervisor := Sup} -> Sup;
        none -> Name
    end.

%% @doc Returns the parts of any instance, the supervisor first.
-spec all(Instance :: term()) -> [{id(), atom()}].
all(Name) ->
    case settings(Name) of
        #{groups := Scope, supervisor := Sup} -> [{processes, Sup}, {groups, Scope}];
        _ -> []
    end.

%% @doc Calls `Do' for each part and then for the instance itself, with `Members' translated.
%% Returns the first error.
-spec each(Instance :: atom(), Members, Do :: fun((atom(), Members) -> Result)) -> Result when
    Members :: auto | [holt_nif:member()], Result :: ok | {error, term()}.
each(Name, Members, Do) ->
    Targets = [{Part, members(Members, Id)} || {Id, Part} <- all(Name)] ++ [{Name, Members}],
    hd([Error || {Part, Theirs} <- Targets, {error, _} = Error <- [Do(Part, Theirs)]] ++ [ok]).

%% @doc Returns the name of a part.
-spec name(Instance :: atom(), id()) -> atom().
name(Name, Id) ->
    holt_atom:derive("", Name, [$. | atom_to_list(Id)]).

%% @doc Translates the members of an instance to those of a part.
-spec members(Members, id()) -> Members when Members :: auto | [holt_nif:member()].
members(auto, _Id) -> auto;
members(Members, Id) -> [{name(Name, Id), Node} || {Name, Node} <- Members].
