%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps what an entity's `format_status/1' hides out of its failures.
%%
%% A reason or a stack trace often has the state or the message in it, whole or in part, or printed
%% into a text.  The secrets are their atoms, numbers and strings that `format_status/1' has left
%% out.  If there are any, a failure keeps its form, and those of its small values that have nothing
%% in common with a secret.  Arguments, maps and large values go in any case, since a handler may
%% have derived them from a secret.
-module(holt_entity_redaction).

-export([failure/3, status/2, message/2, without_data/1]).

-export_type([subjects/0]).

-define(VALUE_BYTES_MAX, 1024).
-define(TUPLE_SIZE_MAX, 8).
-define(DEPTH_MAX, 5).
%% A shorter text occurs in many others by chance.
-define(PART_BYTES_MIN, 3).
-define(NO_SECRETS, #secrets{texts = #{}, joined = <<>>}).
-define(HAS_DATA(Why),
    ({element(1, Why), tuple_size(Why)} =:= {crashed, 2} orelse
        {element(1, Why), tuple_size(Why)} =:= {bad_return, 3})
).

-record(secrets, {texts :: #{binary() => []}, joined :: binary()}).

%% `stored': the state is still in its stored form, which `format_status/1' does not expect.
-type subjects() :: #{state => term(), message => term()} | {stored, term()}.

%% @doc Returns a failure as it may be logged.  The caller gets the same, since it may log its exit.
-spec failure(holt_entity:failure() | term(), module(), subjects()) -> term().
failure(Why, Module, Subjects) when ?HAS_DATA(Why) ->
    case holt_entity_callback:is_defined(Module, format_status, 1) of
        true -> redact(Why, Module, Subjects);
        false -> Why
    end;
failure(Why, _Module, _Subjects) ->
    Why.

%% @doc Returns what a module shows of a status.  A function that fails has shown nothing.
-spec status(Status :: map(), module()) -> map().
status(Status, Module) ->
    IsDefined = holt_entity_callback:is_defined(Module, format_status, 1),
    try IsDefined andalso Module:format_status(maps:merge(#{log => []}, Status)) of
        false when not IsDefined -> Status;
        #{} = Shown -> Shown;
        _Invalid -> #{}
    catch
        _:_ -> #{}
    end.

%% @doc Returns a message as its receiver would show it.
-spec message(Message :: term(), module()) -> term().
message(Message, Module) ->
    maps:get(message, status(#{state => undefined, message => Message}, Module), hidden).

%% @doc Returns a failure without arguments, maps and large values.
-spec without_data(Why :: term()) -> term().
without_data(Why) ->
    scrub_failure(Why, ?NO_SECRETS).

-spec redact(holt_entity:failure(), module(), subjects()) -> holt_entity:failure().
redact(Why, _Module, {stored, State}) ->
    scrub_failure(Why, secrets(#{state => State}, #{}));
redact({crashed, Reason} = Why, Module, Subjects) ->
    Status = Subjects#{reason => Reason},
    Shown = status(Status, Module),
    case maps:with(maps:keys(Status), Shown) of
        Status -> Why;
        _ -> scrub_failure({crashed, maps:get(reason, Shown, Reason)}, secrets(Subjects, Shown))
    end;
redact(BadReturn, Module, Subjects) ->
    Shown = status(Subjects, Module),
    case maps:with(maps:keys(Subjects), Shown) of
        Subjects -> BadReturn;
        _ -> scrub_failure(BadReturn, secrets(Subjects, Shown))
    end.

-spec secrets(Subjects :: map(), Shown :: map()) -> #secrets{}.
secrets(Subjects, Shown) ->
    Hidden = fun({Key, Subject}) ->
        lists:usort(texts(Subject, [])) -- texts(maps:get(Key, Shown, []), [])
    end,
    Texts = lists:flatmap(Hidden, maps:to_list(Subjects)),
    #secrets{texts = maps:from_keys(Texts, []), joined = iolist_to_binary(Texts)}.

%% The names of a struct and of fields are code, and no data.
-spec texts(term(), [binary()]) -> [binary()].
texts(Plain, Texts) when is_boolean(Plain); Plain =:= nil; Plain =:= undefined; Plain =:= [] ->
    Texts;
texts(Binary, Texts) when is_binary(Binary) ->
    [Binary | Texts];
texts(Atom, Texts) when is_atom(Atom) ->
    [atom_to_binary(Atom) | Texts];
texts(Integer, Texts) when is_integer(Integer) ->
    [integer_to_binary(Integer) | Texts];
texts(Tuple, Texts) when is_tuple(Tuple) ->
    lists:foldl(fun texts/2, Texts, tuple_to_list(Tuple));
texts(#{} = Map, Texts) ->
    Add = fun
        ('__struct__', _Name, Found) -> Found;
        (Field, Value, Found) when is_atom(Field) -> texts(Value, Found);
        (Key, Value, Found) -> texts(Key, texts(Value, Found))
    end,
    maps:fold(Add, Texts, Map);
texts([_ | _] = List, Texts) ->
    case io_lib:printable_latin1_list(List) of
        true -> [unicode:characters_to_binary(List) | Texts];
        false -> elements(List, Texts)
    end;
texts(Other, Texts) ->
    [iolist_to_binary(io_lib:format("~w", [Other])) | Texts].

-spec elements(maybe_improper_list() | term(), [binary()]) -> [binary()].
elements([Head | Tail], Texts) -> elements(Tail, texts(Head, Texts));
elements(End, Texts) -> texts(End, Texts).

%%--------------------------------------------------------------------
%% Scrubbing

-spec scrub_failure(Why :: term(), #secrets{}) -> term().
scrub_failure({crashed, Reason}, Secrets) ->
    {crashed, scrub(Reason, ?DEPTH_MAX, Secrets)};
scrub_failure({bad_return, Callback, Value}, Secrets) ->
    {bad_return, Callback, scrub(Value, ?DEPTH_MAX, Secrets)};
scrub_failure(Why, Secrets) ->
    scrub(Why, ?DEPTH_MAX, Secrets).

-spec scrub(term(), Depth :: non_neg_integer(), #secrets{}) -> term().
scrub(_Term, 0, _Secrets) ->
    hidden;
scrub([{Module, Function, _, Location} | _] = Stack, _Depth, _Secrets) when
    is_atom(Module), is_atom(Function), is_list(Location), length(Stack) > 0
->
    lists:filtermap(fun frame/1, Stack);
scrub(Tuple, Depth, Secrets) when tuple_size(Tuple) =< ?TUPLE_SIZE_MAX ->
    list_to_tuple([scrub(Element, Depth - 1, Secrets) || Element <- tuple_to_list(Tuple)]);
scrub(#{'__exception__' := true} = Exception, Depth, Secrets) ->
    Field = fun
        ('__struct__', Name) -> Name;
        (message, Text) when is_binary(Text) -> unless_secret(Text, <<"(hidden)">>, Secrets);
        (_Name, Value) -> scrub(Value, Depth - 1, Secrets)
    end,
    maps:map(Field, Exception);
scrub(Value, _Depth, Secrets) ->
    unless_secret(Value, hidden, Secrets).

%% The `error_info' of a location may quote the arguments.
-spec frame(term()) -> {true, tuple()} | false.
frame({Module, Function, Arguments, Location}) when length(Arguments) >= 0 ->
    frame({Module, Function, length(Arguments), Location});
frame({Module, Function, Arity, Location}) when is_integer(Arity), length(Location) >= 0 ->
    {true, {Module, Function, Arity, [At || {Key, _} = At <- Location, Key =/= error_info]}};
frame(_Other) ->
    false.

-spec unless_secret(Value :: term(), Replacement :: term(), #secrets{}) -> term().
unless_secret(Value, Replacement, Secrets) ->
    IsSafe =
        erlang:external_size(Value) =< ?VALUE_BYTES_MAX andalso not has_map(Value) andalso
            not reveals(Value, Secrets),
    case IsSafe of
        true -> Value;
        false -> Replacement
    end.

-spec has_map(term()) -> boolean().
has_map([Head | Tail]) -> has_map(Head) orelse has_map(Tail);
has_map(Tuple) when is_tuple(Tuple) -> has_map(tuple_to_list(Tuple));
has_map(Other) -> is_map(Other).

%% An atom cannot be made from a secret by accident.  A printed binary does not have its bytes.
-spec reveals(term(), #secrets{}) -> boolean().
reveals(Atom, #secrets{texts = Secrets}) when is_atom(Atom) ->
    is_map_key(atom_to_binary(Atom), Secrets);
reveals(Value, #secrets{texts = Secrets, joined = Joined}) ->
    Own = texts(Value, []),
    Whole = iolist_to_binary(lists:join(" ", Own)),
    lists:any(fun(Text) -> is_map_key(Text, Secrets) orelse is_part(Text, Joined) end, Own) orelse
        lists:any(fun(Secret) -> is_part(Secret, Whole) end, maps:keys(Secrets)) orelse
        (Joined =/= <<>> andalso binary:match(Whole, <<"<<">>) =/= nomatch).

-spec is_part(Part :: binary(), Whole :: binary()) -> boolean().
is_part(Part, Whole) ->
    byte_size(Part) >= ?PART_BYTES_MIN andalso byte_size(Part) =< byte_size(Whole) andalso
        binary:match(Whole, Part) =/= nomatch.
