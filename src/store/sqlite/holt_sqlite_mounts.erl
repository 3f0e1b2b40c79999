%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out from Linux's mount table whether a file is itself a mount point.
%%
%% Device numbers cannot show that: a bind mount may stay within one device, and overlayfs may
%% report two for one directory.  The table also lists mounts that later ones have covered, so a
%% path is followed from the root, as the kernel does.
-module(holt_sqlite_mounts).

-export([is_mount_point/1]).

-type mount() :: {Point :: [binary()], Id :: binary(), Parent :: binary()}.

%% @doc Takes a path without symbolic links.  Returns false on a system without the table.
-spec is_mount_point(Path :: binary()) -> boolean().
is_mount_point(Path) ->
    case file:read_file("/proc/self/mountinfo") of
        {ok, Table} -> is_mount_point(Path, Table);
        {error, _} -> false
    end.

-spec is_mount_point(Path :: binary(), MountInfo :: binary()) -> boolean().
is_mount_point(Path, Table) ->
    Parts = filename:split(Path),
    OnPath = lists:sort([One || {Point, _, _} = One <- parse(Table), lists:prefix(Point, Parts)]),
    Ids = [Id || {_, Id, _} <- OnPath],
    IsRoot = fun({_, Id, Parent}) -> not lists:member(Parent, Ids -- [Id]) end,
    case lists:partition(IsRoot, OnPath) of
        {[Root | _], Others} -> last_point(Root, Others) =:= Parts;
        {[], _None} -> false
    end.

%% The mounts are sorted by their points, so the first child of a mount covers its others.
-spec last_point(mount(), [mount()]) -> Point :: [binary()].
last_point({Point, Id, _Parent}, Mounts) ->
    case lists:keytake(Id, 3, Mounts) of
        {value, Child, Others} -> last_point(Child, Others);
        false -> Point
    end.

-spec parse(MountInfo :: binary()) -> [mount()].
parse(Table) ->
    [
        {filename:split(unescape(Point)), Id, Parent}
     || Line <- binary:split(Table, <<"\n">>, [global]),
        [Id, Parent, _Device, _Root, Point | _] <- [binary:split(Line, <<" ">>, [global])]
    ].

-spec unescape(binary()) -> binary().
unescape(<<$\\, Octal:3/binary, Rest/binary>>) ->
    <<(binary_to_integer(Octal, 8)), (unescape(Rest))/binary>>;
unescape(<<Byte, Rest/binary>>) ->
    <<Byte, (unescape(Rest))/binary>>;
unescape(<<>>) ->
    <<>>.
