%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out from Linux's mount table whether a file is itself a mount point, and whether it is
%% on a local disk.
%%
%% Device numbers cannot show a mount point: a bind mount may stay within one device, and overlayfs
%% may report two for one directory.  The table also lists mounts that later ones have covered, so a
%% path is followed from the root, as the kernel does.
-module(holt_sqlite_mounts).

-export([is_mount_point/1, disk/1]).

%% These answer for the path of an open file from the kernel's memory.  Others may ask a server.
-define(LOCAL_TYPES, [
    <<"btrfs">>, <<"ext4">>, <<"f2fs">>, <<"overlay">>, <<"tmpfs">>, <<"xfs">>, <<"zfs">>
]).

-type mount() :: {Point :: [binary()], Id :: binary(), Parent :: binary(), Type :: binary()}.

%% @doc Takes a path without symbolic links.  Returns false on a system without the table.
-spec is_mount_point(Path :: binary()) -> boolean().
is_mount_point(Path) ->
    lists:keymember(filename:split(Path), 1, crossed(Path)).

%% @doc Returns `local' if these paths are known to lead through local file systems only.
-spec disk(Paths :: [binary()]) -> local | other.
disk(Paths) ->
    Types = [Type || Path <- Paths, {_Point, _Id, _Parent, Type} <- crossed(Path)],
    case Types =/= [] andalso lists:usort(Types) -- ?LOCAL_TYPES of
        [] -> local;
        _UnknownOrOthers -> other
    end.

%% Returns the mounts that a path leads through, from the root on.
-spec crossed(Path :: binary()) -> [mount()].
crossed(Path) ->
    Parts = filename:split(Path),
    OnPath = lists:sort([One || {Point, _, _, _} = One <- mounts(), lists:prefix(Point, Parts)]),
    Ids = [Id || {_, Id, _, _} <- OnPath],
    IsRoot = fun({_, Id, Parent, _}) -> not lists:member(Parent, Ids -- [Id]) end,
    case lists:partition(IsRoot, OnPath) of
        {[Root | _], Others} -> descend(Root, Others);
        {[], _None} -> []
    end.

%% The mounts are sorted by their points, so the first child of a mount covers its others.
-spec descend(mount(), [mount()]) -> [mount(), ...].
descend({_Point, Id, _Parent, _Type} = Mount, Mounts) ->
    case lists:keytake(Id, 3, Mounts) of
        {value, Child, Others} -> [Mount | descend(Child, Others)];
        false -> [Mount]
    end.

-spec mounts() -> [mount()].
mounts() ->
    case file:read_file("/proc/self/mountinfo") of
        {ok, Table} -> parse(Table);
        {error, _} -> []
    end.

-spec parse(MountInfo :: binary()) -> [mount()].
parse(Table) ->
    [
        {filename:split(unescape(Point)), Id, Parent, Type}
     || Line <- binary:split(Table, <<"\n">>, [global]),
        [Id, Parent, _Device, _Root, Point | Rest] <- [binary:split(Line, <<" ">>, [global])],
        [_Dash, Type | _] <- [lists:dropwhile(fun(Field) -> Field =/= <<"-">> end, Rest)]
    ].

-spec unescape(binary()) -> binary().
unescape(<<$\\, Octal:3/binary, Rest/binary>>) ->
    <<(binary_to_integer(Octal, 8)), (unescape(Rest))/binary>>;
unescape(<<Byte, Rest/binary>>) ->
    <<Byte, (unescape(Rest))/binary>>;
unescape(<<>>) ->
    <<>>.
