%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the Elixir structs in a stored term the defaults of the fields that their modules have
%% gained since.
%%
%% A struct that lacks a field and also has one too many, or that lacks an enforced key, stays as it
%% is.  Its field may have been renamed, and a default would then be a wrong value.  That is noted
%% for {@link holt_entity_problems}.
%%
%% A first walk only collects the <em>shapes</em> of the structs.  So each shape is judged once, and
%% a term that needs nothing is not copied.
-module(holt_entity_structs).

-export([complete/2, in_message/2]).

-include("../core/holt_entity.hrl").

%% A mismatch is a problem for so long after it was last seen.
-define(PROBLEM_MS, 3600000).

-type address() :: holt_stored_casts:address().
-type shapes() :: #{module() => [Keys :: [term()]]}.
-type defaults() :: #{{module(), Keys :: [term()]} => Defaults :: map()}.

%% @doc Completes the structs at any depth of a term that this entity has stored.
-spec complete(Term :: term(), address()) -> term().
complete(Term, Entity) ->
    Defaults = [
        {{Module, Keys}, Missing}
     || {Module, Shapes} <- maps:to_list(shapes(Term, #{})),
        Keys <- Shapes,
        {ok, Missing} <- [judge(Module, Keys, Entity)]
    ],
    case Defaults of
        [] -> Term;
        _ -> rebuild(Term, maps:from_list(Defaults))
    end.

%% @doc Completes the message of a stored cast, and the outcome of a task.
-spec in_message(#run{}, address()) -> #run{}.
in_message(#run{callback = handle_cast, source = {Stream, _}} = Run, Entity) when
    is_binary(Stream)
->
    Run#run{arguments = complete(Run#run.arguments, Entity)};
in_message(#run{alarm = {task, _}} = Run, Entity) ->
    Run#run{arguments = complete(Run#run.arguments, Entity)};
in_message(Run, _Entity) ->
    Run.

-spec shapes(term(), shapes()) -> shapes().
shapes([Head | Tail], Shapes) when is_map(Head); is_tuple(Head); is_list(Head) ->
    shapes(Tail, shapes(Head, Shapes));
shapes([_Leaf | Tail], Shapes) ->
    shapes(Tail, Shapes);
shapes(Tuple, Shapes) when is_tuple(Tuple) ->
    in_tuple(tuple_size(Tuple), Tuple, Shapes);
shapes(#{'__struct__' := Module} = Struct, Shapes) when is_atom(Module) ->
    case Shapes of
        #{Module := [Latest | _]} when length(Latest) =:= map_size(Struct) ->
            in_fields(Latest, Latest, Struct, Shapes);
        #{} ->
            shapes(maps:values(Struct), add_shape(Struct, Shapes))
    end;
shapes(#{} = Map, Shapes) ->
    shapes(maps:values(Map), shapes(maps:keys(Map), Shapes));
shapes(_Leaf, Shapes) ->
    Shapes.

-spec in_tuple(Index :: non_neg_integer(), tuple(), shapes()) -> shapes().
in_tuple(0, _Tuple, Shapes) -> Shapes;
in_tuple(Index, Tuple, Shapes) -> in_tuple(Index - 1, Tuple, shapes(element(Index, Tuple), Shapes)).

%% Walks a struct by the keys of a known shape of its size.  Lists of its own keys and values would
%% be more garbage than the state is large, and a collection would then copy the new entity's heap.
-spec in_fields(Left :: [term()], Keys :: [term()], Struct :: map(), shapes()) -> shapes().
in_fields([], _Keys, _Struct, Shapes) ->
    Shapes;
in_fields([Key | Others] = Left, Keys, Struct, Shapes) ->
    case Struct of
        #{Key := Value} when is_map(Value); is_tuple(Value); is_list(Value) ->
            in_fields(Others, Keys, Struct, shapes(Value, Shapes));
        #{Key := _Leaf} ->
            in_fields(Others, Keys, Struct, Shapes);
        _OfOtherShape ->
            Unseen = maps:without(Keys -- Left, Struct),
            shapes(maps:values(Unseen), add_shape(Struct, Shapes))
    end.

-spec add_shape(Struct :: map(), shapes()) -> shapes().
add_shape(#{'__struct__' := Module} = Struct, Shapes) ->
    Keys = maps:keys(Struct),
    Known = maps:get(Module, Shapes, []),
    case lists:member(Keys, Known) of
        true -> Shapes;
        false -> Shapes#{Module => [Keys | Known]}
    end.

-spec judge(module(), Keys :: [term()], address()) -> {ok, Defaults :: map()} | keep.
judge(Module, Keys, {Type, Id}) ->
    Current = current(Module),
    Missing = maps:without(Keys, Current),
    Unknown = [Key || Key <- Keys, not is_map_key(Key, Current)],
    IsWhole = map_size(Missing) =:= 0,
    case IsWhole orelse (Unknown =:= [] andalso has_enforced(Module, Keys)) of
        true when IsWhole ->
            keep;
        true ->
            {ok, Missing};
        false ->
            Detail = #{id => Id, missing => maps:keys(Missing), unknown => Unknown},
            ok = holt_conditions:note({struct_mismatch, Type, Module}, Detail, ?PROBLEM_MS),
            keep
    end.

%% The module may be gone, or define no struct.
-spec current(module()) -> map().
current(Module) ->
    try Module:'__struct__'() of
        #{} = Struct -> Struct;
        _Other -> #{}
    catch
        _:_ -> #{}
    end.

%% Only the struct's constructor knows its enforced keys, and raises without them.
-spec has_enforced(module(), Keys :: [term()]) -> boolean().
has_enforced(Module, Keys) ->
    try Module:'__struct__'([{Key, nil} || Key <- Keys, Key =/= '__struct__']) of
        _Struct -> true
    catch
        _:_ -> false
    end.

%% A part that has not changed stays shared with the stored form, which the entity keeps too.
-spec rebuild(term(), defaults()) -> term().
rebuild(Term, Defaults) ->
    case copy(Term, Defaults) of
        Term -> Term;
        Completed -> Completed
    end.

-spec copy(term(), defaults()) -> term().
copy([Head | Tail], Defaults) ->
    [rebuild(Head, Defaults) | copy(Tail, Defaults)];
copy(Tuple, Defaults) when is_tuple(Tuple) ->
    list_to_tuple(copy(tuple_to_list(Tuple), Defaults));
copy(#{'__struct__' := Module} = Struct, Defaults) when is_atom(Module) ->
    Missing = maps:get({Module, maps:keys(Struct)}, Defaults, #{}),
    maps:merge(Missing, maps:map(fun(_Field, Value) -> rebuild(Value, Defaults) end, Struct));
copy(#{} = Map, Defaults) ->
    Values = maps:map(fun(_Key, Value) -> rebuild(Value, Defaults) end, Map),
    Move = fun(Key, Moved) -> move(Key, rebuild(Key, Defaults), Moved) end,
    lists:foldl(Move, Values, maps:keys(Map));
copy(Leaf, _Defaults) ->
    Leaf.

%% A key that is taken must not lose its value, so the older one then keeps its shape.
-spec move(Key :: term(), Completed :: term(), map()) -> map().
move(_Key, Completed, Map) when is_map_key(Completed, Map) ->
    Map;
move(Key, Completed, Map) ->
    {Value, Others} = maps:take(Key, Map),
    Others#{Completed => Value}.
