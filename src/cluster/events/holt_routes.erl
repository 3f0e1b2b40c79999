%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Which subscriptions are told of which change.  Nothing but data: no process, no
%% native code.
%%
%% ```
%%   change of key K --> all                    one list for all subscribers of a filter
%%                   --> keys #{K := ...}       one look-up, however many keys are watched
%%                   --> prefixes #{P := ...}   one look-up for each length a prefix has
%%   member up, down --> everybody
%% '''
%%
%% So ten thousand subscriptions to other keys cost a change of K nothing.
-module(holt_routes).

-export([new/0, add/3, remove/2, ids/1, collect/3, select/3, is_for/2]).

-export_type([routes/0, id/0, filter/0]).

-type id() :: term().
-type filter() :: all | {key, term()} | {prefix, binary()}.
-type ids() :: #{id() => []}.

-record(routes, {
    filters = #{} :: #{id() => filter()},
    all = #{} :: ids(),
    keys = #{} :: #{term() => ids()},
    prefixes = #{} :: #{binary() => ids()},
    %% How many prefixes there are of each length.
    lengths = #{} :: #{non_neg_integer() => pos_integer()}
}).

-opaque routes() :: #routes{}.

%% @doc Nobody is told of anything.
-spec new() -> routes().
new() ->
    #routes{}.

%% @doc All that have been added.
-spec ids(routes()) -> [id()].
ids(#routes{filters = Filters}) ->
    maps:keys(Filters).

%% @doc Tell this one, too; added again, its former filter is forgotten.
-spec add(id(), filter(), routes()) -> routes().
add(Id, Filter, Routes) ->
    #routes{filters = Filters} = Removed = remove(Id, Routes),
    add_to(Filter, Id, Removed#routes{filters = Filters#{Id => Filter}}).

-spec remove(id(), routes()) -> routes().
remove(Id, #routes{filters = Filters} = Routes) ->
    case maps:take(Id, Filters) of
        {Filter, Rest} -> remove_from(Filter, Id, Routes#routes{filters = Rest});
        error -> Routes
    end.

%% @doc Returns the ids that have one filter with their events in order, for each filter that has
%% any.  `Make' is called once for each change that some filter selects.
-spec collect([holt_nif:change()], fun((holt_nif:change()) -> Event), routes()) ->
    [{[id(), ...], [Event, ...]}].
collect(Changes, Make, Routes) ->
    Collect = fun(Change, ByFilter) ->
        case interested(key(Change), Routes) of
            [] -> ByFilter;
            Filters -> append(Filters, Make(Change), ByFilter)
        end
    end,
    [
        {maps:keys(ids(Filter, Routes)), lists:reverse(Events)}
     || {Filter, Events} <- maps:to_list(lists:foldl(Collect, #{}, Changes))
    ].

%% @doc What one with this filter has to be told.
-spec select([holt_nif:change()], fun((holt_nif:change()) -> Event), filter()) -> [Event].
select(Changes, Make, Filter) ->
    [Make(Change) || Change <- Changes, matches(key(Change), Filter)].

%% @doc Is this key one of those that a filter names?
-spec is_for(Key :: term(), filter()) -> boolean().
is_for(Key, Filter) ->
    matches({key, Key}, Filter).

%%--------------------------------------------------------------------
%% Internal

-spec append([filter()], Event, ByFilter) -> ByFilter when ByFilter :: #{filter() => [Event]}.
append(Filters, Event, ByFilter) ->
    Add = fun(Filter, Acc) -> Acc#{Filter => [Event | maps:get(Filter, Acc, [])]} end,
    lists:foldl(Add, ByFilter, Filters).

-spec interested(everybody | {key, term()}, routes()) -> [filter()].
interested(everybody, #routes{filters = Filters}) ->
    lists:uniq(maps:values(Filters));
interested({key, Key}, #routes{lengths = Lengths} = Routes) ->
    Prefixes = [
        {prefix, binary:part(Key, 0, Length)}
     || is_binary(Key), Length <- maps:keys(Lengths), Length =< byte_size(Key)
    ],
    [Filter || Filter <- [all, {key, Key} | Prefixes], map_size(ids(Filter, Routes)) > 0].

-spec ids(filter(), routes()) -> ids().
ids(all, #routes{all = All}) -> All;
ids({key, Key}, #routes{keys = Keys}) -> maps:get(Key, Keys, #{});
ids({prefix, Prefix}, #routes{prefixes = Prefixes}) -> maps:get(Prefix, Prefixes, #{}).

-spec key(holt_nif:change()) -> everybody | {key, term()}.
key({_Type, _Reason, Key, _Pid, _Value, _Before}) -> {key, Key};
key({_Type, _Member, _Actor, _Count}) -> everybody.

-spec matches(everybody | {key, term()}, filter()) -> boolean().
matches(everybody, _Filter) -> true;
matches(_Key, all) -> true;
matches(Key, {key, _} = Filter) -> Key =:= Filter;
matches({key, Key}, {prefix, Prefix}) when is_binary(Key) ->
    Length = byte_size(Prefix),
    byte_size(Key) >= Length andalso binary:part(Key, 0, Length) =:= Prefix;
matches(_Key, {prefix, _}) ->
    false.

-spec add_to(filter(), id(), routes()) -> routes().
add_to(all, Id, #routes{all = All} = Routes) ->
    Routes#routes{all = All#{Id => []}};
add_to({key, Key}, Id, #routes{keys = Keys} = Routes) ->
    Routes#routes{keys = Keys#{Key => (maps:get(Key, Keys, #{}))#{Id => []}}};
add_to({prefix, Prefix}, Id, #routes{prefixes = Prefixes, lengths = Lengths} = Routes) ->
    case Prefixes of
        #{Prefix := Ids} ->
            Routes#routes{prefixes = Prefixes#{Prefix := Ids#{Id => []}}};
        #{} ->
            Length = byte_size(Prefix),
            Routes#routes{
                prefixes = Prefixes#{Prefix => #{Id => []}},
                lengths = Lengths#{Length => maps:get(Length, Lengths, 0) + 1}
            }
    end.

-spec remove_from(filter(), id(), routes()) -> routes().
remove_from(all, Id, #routes{all = All} = Routes) ->
    Routes#routes{all = maps:remove(Id, All)};
remove_from({key, Key}, Id, #routes{keys = Keys} = Routes) ->
    Routes#routes{keys = remove_id(Key, Id, Keys)};
remove_from({prefix, Prefix}, Id, #routes{prefixes = Prefixes, lengths = Lengths} = Routes) ->
    Rest = remove_id(Prefix, Id, Prefixes),
    Length = byte_size(Prefix),
    case {is_map_key(Prefix, Rest), Lengths} of
        {true, _} ->
            Routes#routes{prefixes = Rest};
        {false, #{Length := 1}} ->
            Routes#routes{prefixes = Rest, lengths = maps:remove(Length, Lengths)};
        {false, #{Length := Count}} ->
            Routes#routes{prefixes = Rest, lengths = Lengths#{Length := Count - 1}}
    end.

-spec remove_id(term(), id(), #{term() => ids()}) -> #{term() => ids()}.
remove_id(Key, Id, Map) ->
    #{Key := Ids} = Map,
    Rest = maps:remove(Id, Ids),
    case map_size(Rest) of
        0 -> maps:remove(Key, Map);
        _ -> Map#{Key := Rest}
    end.
