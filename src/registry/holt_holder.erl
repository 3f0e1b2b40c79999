%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the holder of a name for a caller that is going to call it or link to it.
%%
%% While the holder's node is in question ({@link holt_reconnect}), either answer may be wrong.  A
%% link to a dead holder ends its caller, and a free name lets a second copy start.  So the caller
%% waits until the name has changed or the question is settled.
-module(holt_holder).

-export([find/2, is_in_question/1, await/2, without_waiting/1]).

%% In the dictionary of a process that waits by itself, and with a deadline.
-define(NO_WAIT, '$holt_no_wait').
%% A waiter looks again after this time, in case it is not woken.
-define(LOOK_MS, 1000).

%% @doc Returns the holder of a unique name, as {@link holt_read:living_holder/2} does.
-spec find(Registry :: atom(), Key :: term()) -> pid() | undefined | holt_nif:invalid().
find(Registry, Key) ->
    Found = holt_read:living_holder(Registry, Key),
    case is_in_question(Found) of
        true ->
            Find = fun() -> holt_read:living_holder(Registry, Key) end,
            await(Find, [holt_events:topic(Registry, Key)]);
        false ->
            Found
    end.

%% @doc Returns whether the result of a lookup has to be awaited.
-spec is_in_question(Found :: term()) -> boolean().
is_in_question(Found) ->
    is_pid(Found) andalso holt_reconnect:is_in_question(node(Found)) andalso
        get(?NO_WAIT) =:= undefined.

%% @doc Returns the first result of `Find' that is not a process in question.  The topics announce
%% the changes of that result.
-spec await(Find :: fun(() -> Found), [holt_wait:topic()]) -> Found.
await(Find, Topics) ->
    case Find() of
        Pid when is_pid(Pid) ->
            Look = fun() -> look(Pid, Find) end,
            case holt_wait:await([holt_reconnect:topic(node(Pid)) | Topics], Look, ?LOOK_MS) of
                Pid -> Pid;
                _AgainOrChanged -> await(Find, Topics)
            end;
        Other ->
            Other
    end.

%% The question comes first, because the name may be hidden just before it is settled.
-spec look(pid(), Find :: fun(() -> term())) -> pid() | again | changed.
look(Pid, Find) ->
    IsOpen = is_in_question(Pid),
    case Find() of
        Pid when IsOpen -> again;
        Pid -> Pid;
        _Other -> changed
    end.

%% @doc Runs a function in which the others of this module return at once.  It is for a via module,
%% which may be a user's wrapper of one of holt's.
-spec without_waiting(fun(() -> Result)) -> Result.
without_waiting(Fun) ->
    IsNested = put(?NO_WAIT, true) =:= true,
    try
        Fun()
    after
        IsNested orelse erase(?NO_WAIT)
    end.
