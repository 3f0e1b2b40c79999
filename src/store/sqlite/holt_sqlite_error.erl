%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Names, classifies and explains the errors of {@link holt_store_sqlite}.  They are recognised
%% by their text, since exqlite returns no result codes.
-module(holt_sqlite_error).

-export([parse/1, reason/2, classify/1]).

-export_type([reason/0, why/0]).

-type reason() :: {sqlite, #{reason := why(), path := binary(), explanation := binary()}}.
-type why() ::
    no_directory
    | read_only
    | mount_point
    | foreign
    | damaged
    | {newer_format, pos_integer()}
    | {old_library, Version :: binary()}
    | {not_unique, Field :: binary()}
    %% The keys of some of those entities appear only in the explanation.
    | {not_unique, Field :: binary(), [holt_store:key()]}
    | replaced
    | replaced_in_write
    | locked
    | disk_full
    | marked
    | {constraint, Message :: binary()}
    | {exception, term()}
    | file:posix()
    | Message :: binary().

-spec parse(Message :: binary()) -> why().
parse(<<"Database busy">>) -> locked;
parse(<<"database is locked">>) -> locked;
parse(<<"database or disk is full">>) -> disk_full;
parse(<<"attempt to write a readonly database">>) -> read_only;
parse(<<"file is not a database">>) -> foreign;
parse(<<"database disk image is malformed">>) -> damaged;
parse(<<"malformed database schema", _/binary>>) -> damaged;
parse(<<"holt_marks ", _/binary>>) -> marked;
parse(<<"UNIQUE constraint failed", _/binary>> = Message) -> {constraint, Message};
parse(Message) -> Message.

-spec reason(Path :: binary(), why()) -> reason().
reason(Path, Why) ->
    Text = unicode:characters_to_binary(explain(Path, Why)),
    {sqlite, #{reason => without_keys(Why), path => Path, explanation => Text}}.

-spec without_keys(why()) -> why().
without_keys({not_unique, Field, _Keys}) -> {not_unique, Field};
without_keys(Why) -> Why.

%% @doc A commit that finds the disk full has not written its last frame.  One that has an I/O error
%% may have, so such an error has no name here, and an unknown outcome.
-spec classify(Reason :: term()) -> holt_store:error_class().
classify({sqlite, #{reason := Why}}) when Why =:= locked; Why =:= disk_full -> transient;
classify({sqlite, #{reason := Message}}) when is_binary(Message) -> unknown;
classify({sqlite, #{reason := {exception, _}}}) -> unknown;
classify({sqlite, #{reason := replaced_in_write}}) -> unknown;
classify({sqlite, _Other}) -> rejected;
classify(Mark) when Mark =:= copying; Mark =:= moved; Mark =:= incomplete -> rejected;
classify(invalid_mark) -> rejected;
classify({invalid_row, _Detail}) -> rejected;
classify(_Other) -> unknown.

-spec explain(Path :: binary(), why()) -> unicode:chardata().
explain(Path, no_directory) ->
    ["the directory of ", Path, " does not exist; create it, mount it, or correct the path"];
explain(Path, read_only) ->
    [Path, " is read-only; let this user write to it, to its -wal and -shm, and to its directory"];
explain(Path, mount_point) ->
    [
        [Path, " is mounted by itself, so its -wal with the latest changes would be lost with the"],
        " container; mount the directory that contains the file instead"
    ];
explain(Path, foreign) ->
    [Path, " is not a holt store; set the option path to a file that only holt uses"];
explain(Path, damaged) ->
    [Path, " is damaged; stop the node and restore a backup"];
explain(Path, {newer_format, Format}) ->
    [Path, " has format ", integer_to_list(Format), ", which a newer holt wrote; upgrade holt"];
explain(Path, {old_library, Version}) ->
    [Path, " needs SQLite 3.38 or later, and the driver has ", Version, "; upgrade it"];
explain(Path, {not_unique, Field}) ->
    explain(Path, {not_unique, Field, []});
explain(Path, {not_unique, Field, Keys}) ->
    Ids = [holt_error:show(Id, 10) || Key <- Keys, {ok, Id} <- [holt_entity_key:decode(Key)]],
    [
        ["entities in ", Path, " share a value of the field ", Field],
        [[", such as ", lists:join(" and ", Ids)] || Ids =/= []],
        "; change them on a node that does not have this field in the option unique"
    ];
explain(Path, replaced) ->
    [
        [Path, ", its -wal or its -shm was deleted or replaced while in use; if the file was"],
        " moved, put it back; otherwise restart the node gracefully; never read or copy the live",
        " file in the node, since another program may then delete its -wal"
    ];
explain(Path, replaced_in_write) ->
    explain(Path, replaced);
explain(Path, locked) ->
    ["another program has locked ", Path, "; end its transaction"];
explain(Path, disk_full) ->
    ["the disk of ", Path, " is full; free some space"];
explain(Path, enoent) ->
    [Path, " does not exist; correct the path"];
explain(Path, eexist) ->
    [Path, " exists; name a new file"];
explain(Path, Message) when is_binary(Message) ->
    ["SQLite has failed on ", Path, ": ", Message];
explain(Path, Other) ->
    ["cannot use ", Path, ": ", holt_error:show(Other, 20)].
