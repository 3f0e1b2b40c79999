%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Merges what was read from release 0.1.0 into the local instance.
%%
%% This is a three-way merge.  The base is the old cluster's state at the last read.  Only
%% differences from it are applied, so a second read undoes nothing.  Each function returns a patch
%% for the base.
-module(holt_import_merge).

-include_lib("kernel/include/logger.hrl").

-export([entries/4, defaults/3, children/5, adopt/2, patch/2]).

-export_type([base/0]).

%% Of a map, the hash of each value; of a supervisor, each record.  Only a patch has `deleted'.
-type base() :: #{term() => binary() | adopted | refused | deleted}.
%% The keys that the new cluster has changed since the last read; `missed': any key.
-type touched() :: {holt_import_source:changes(), holt_import_source:cursor()} | missed.

%% @doc Applies changes to a map.  If both clusters have changed a key, the new cluster wins.
-spec entries(Name :: atom(), holt_import_source:changes(), touched(), base()) -> base().
entries(Name, Changes, Touched, Base) ->
    Merge = fun(Key, Value) ->
        Before = maps:get(Key, Base, deleted),
        Now = hash(Value),
        Now =/= Before andalso
            case is_touched(Key, Touched) andalso differs(Name, Key, Before) of
                true -> {true, Now};
                false -> {true, checked(write(Name, Key, Value), Now, Name, Key)}
            end
    end,
    maps:filtermap(Merge, Changes).

-spec is_touched(term(), touched()) -> boolean().
is_touched(_Key, missed) -> true;
is_touched(Key, {Keys, _}) -> is_map_key(Key, Keys).

-spec differs(atom(), term(), binary() | atom()) -> boolean().
differs(Name, Key, Before) ->
    case holt_read:entry(Name, Key) of
        {ok, Value} -> Before =/= refused andalso hash_term(Value) =/= Before;
        _ -> is_binary(Before)
    end.

-spec write(atom(), term(), binary() | deleted) -> term().
write(Name, Key, deleted) -> holt_nif:delete(Name, Key);
write(Name, Key, Value) -> holt_nif:put(Name, Key, holt_value:wrap(Value)).

-spec hash(binary() | deleted) -> binary() | deleted.
hash(deleted) -> deleted;
hash(Encoded) -> hash_term(holt_value:decode(Encoded)).

-spec hash_term(term()) -> binary().
hash_term(Term) ->
    erlang:md5(term_to_binary(Term, [deterministic, {minor_version, 2}])).

%% @doc Returns the first base of a registry's metadata.  The local `meta' option yields to a value
%% that was put on the old cluster, but not to that cluster's `meta' option.
-spec defaults(Own :: [tuple()], Old :: [tuple()], holt_import_source:changes()) -> base().
defaults(Own, Old, Entries) ->
    maps:from_list([
        {Key, hash_term(Default)}
     || {Key, Default} <- Own,
        #{Key := Value} <- [Entries],
        not lists:member({Key, holt_value:decode(Value)}, Old)
    ]).

%% @doc Notes changed child records.  A child that the new cluster has too, as after a netsplit, is
%% terminated on the old one.
-spec children(atom(), holt_nif:member(), holt_import_source:changes(), touched(), base()) ->
    base().
children(Name, {Old, Node}, Changes, Touched, Base) ->
    Suspects =
        case Touched of
            missed -> Base;
            {Ids, _} -> maps:with(maps:keys(Ids), Base)
        end,
    Check = fun(Id, Record) ->
        IsOurs = maps:get(Id, Base, deleted) =:= adopted orelse holt_child:read(Name, Id) =/= none,
        case Record =/= deleted andalso IsOurs of
            true ->
                ok = erpc:cast(Node, holt_orders, give, [Old, Id, stop]),
                adopted;
            false ->
                Record
        end
    end,
    maps:map(Check, maps:merge(Suspects, Changes)).

%% @doc Takes over the children of an old cluster that has gone.  They start as after a failover.
-spec adopt(Name :: atom(), base()) -> base().
adopt(Name, Base) ->
    Adopt = fun(Id, Record) ->
        is_binary(Record) andalso {true, checked(adopt(Name, Id, Record), adopted, Name, Id)}
    end,
    maps:filtermap(Adopt, Base).

-spec adopt(atom(), term(), binary()) -> term().
adopt(Name, Id, Record) ->
    {State, Child} = holt_child:decode(Record),
    Value = holt_child:encode(State, Child),
    case holt_child:read(Name, Id) =:= none andalso holt_nif:child_run(Name, Id, Value, true) of
        {ok, _} ->
            First = holt_nif:child_line(Name, Id, 1),
            _ = [holt_placement:give(Name, Id, To) || To <- First, To =/= {Name, node()}],
            %% The core queues no task for the caller's own writes.
            {holt_children:process_name(Name), node()} ! {gone, Id},
            ok;
        {error, exists} ->
            ok;
        Other ->
            Other
    end.

-spec checked(Result :: term(), Done, atom(), term()) -> Done | refused.
checked({_, Reason}, Done, Name, Key) when Done =/= deleted ->
    _ =
        holt_log:may_say(Name, values) andalso
            ?LOG_ERROR(
                "holt: instance ~ts cannot import ~ts: ~ts; use the size limits of the old nodes",
                [holt_log:instance(Name), holt_error:show(Key, 10), holt_error:show(Reason, 20)],
                holt_log:meta(Name, #{})
            ),
    refused;
checked(_Result, Done, _Name, _Key) ->
    Done.

%% @doc Applies a patch.
-spec patch(Patch :: base(), base()) -> base().
patch(Patch, Base) ->
    maps:without([Key || {Key, deleted} <- maps:to_list(Patch)], maps:merge(Base, Patch)).
