%% SPDX-License-Identifier: Apache-2.0
%% @doc A small file system that a test can fill.  Mounting it needs root.
-module(holt_ct_disk).

-export([mount/1, fill/1, free/1]).

-define(SCRIPT,
    "mount -t tmpfs -o size=64m holt-test \"$0\" || exit;"
    "trap 'umount -l \"$0\"' EXIT; trap exit INT TERM HUP; echo mounted; read -r _"
).

%% @doc Mounts it on an empty directory, until the caller exits.
mount(Dir) ->
    Options = [{args, ["-c", ?SCRIPT, Dir]}, {line, 1000}, stderr_to_stdout],
    Port = open_port({spawn_executable, "/bin/sh"}, Options),
    receive
        {Port, {data, {eol, "mounted"}}} -> ok;
        {Port, {data, {_, Text}}} -> {error, Text}
    end.

%% @doc Takes all the space that is left.
fill(Dir) ->
    {error, enospc} = file:write_file(ballast(Dir), binary:copy(<<0>>, 65 bsl 20), [append, raw]),
    ok.

free(Dir) ->
    file:delete(ballast(Dir)).

ballast(Dir) ->
    filename:join(Dir, "ballast").
