%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parts that the messages of problems share.
-module(holt_problem_text).

-export([binary/1, duration/1, owner/1, instances/1, entity/2, stack/1]).

-define(NAMES_MAX, 3).

-type text() :: unicode:chardata().

%% @doc A database's message may be in another encoding.
-spec binary(text()) -> binary().
binary(Text) ->
    case unicode:characters_to_binary(Text) of
        {_ErrorOrIncomplete, Valid, _Rest} -> <<Valid/binary, "...">>;
        Binary -> Binary
    end.

-spec duration(Ms :: non_neg_integer()) -> text().
duration(Ms) when Ms < 2000 -> [integer_to_list(Ms), " ms"];
duration(Ms) when Ms < 120000 -> [integer_to_list(Ms div 1000), " s"];
duration(Ms) -> [integer_to_list(Ms div 60000), " min"].

%% @doc Returns the name or id under which the user knows an instance.
-spec owner(Instance :: atom()) -> {singleton | instance, term()}.
owner(Name) ->
    Singletons = [Id || #{name := Its, id := Id} <- holt_singleton_sup:all(), Its =:= Name],
    case {Singletons, holt_children:find_config(Name)} of
        {[Id | _], _} -> {singleton, Id};
        {[], {ok, #{names := #{registry := Registry}}}} -> {instance, Registry};
        {[], _} -> {instance, Name}
    end.

-spec instances([atom(), ...]) -> text().
instances(Names) ->
    First = lists:sublist(lists:sort(Names), ?NAMES_MAX),
    Shown = lists:join(", ", [holt_error:show(element(2, owner(Name)), 10) || Name <- First]),
    case length(Names) - length(First) of
        0 -> Shown;
        More -> [Shown, " and ", integer_to_list(More), " more"]
    end.

-spec entity(module(), Id :: term()) -> text().
entity(Type, Id) ->
    [holt_error:name(Type), " ", holt_error:show(holt_entity_sandbox:id(Id), 10)].

%% @doc Returns a line for each frame above the call of an entity's callback.
-spec stack(erlang:stacktrace()) -> text().
stack(Frames) ->
    Own = lists:takewhile(fun(Frame) -> element(1, Frame) =/= holt_entity_callback end, Frames),
    [["\n    ", holt_syntax:frame(Frame)] || Frame <- Own].
