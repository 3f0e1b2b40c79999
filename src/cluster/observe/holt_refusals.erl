%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What was refused since somebody last looked, of whom, and why.
%%
%% ```
%%   counts, then   all: 7    b: 5              b: 3, of 9 in all
%%   counts, now    all: 16   b: 8   c: 1       c: 1
%%                                              5 of nobody who is known
%% '''
-module(holt_refusals).

-export([since/2]).

-export_type([refusals/0]).

%% By link, and in all; none: nobody has looked.
-type refusals() :: none | #{{holt_nif:peer() | all, Kind :: atom()} => non_neg_integer()}.

%% @doc What is new in what {@link holt_nif:info/1} says, and what to compare the next with.  Of
%% a first look nothing is new.
-spec since(refusals(), Info :: map()) ->
    {[{holt_nif:member() | undefined, Kind :: atom(), Count :: pos_integer()}], refusals()}.
since(none, Info) ->
    {[], counts(Info)};
since(Former, #{peers := Peers} = Info) ->
    Now = counts(Info),
    Grown = [
        {Id, Kind, Count - maps:get(Key, Former, 0)}
     || {{Id, Kind} = Key, Count} <- maps:to_list(Now), Count > maps:get(Key, Former, 0)
    ],
    Known = [
        {Member, Kind, Count}
     || #{peer := Id, member := Member} <- Peers, {Of, Kind, Count} <- Grown, Of =:= Id
    ],
    Unknown = [
        {undefined, Kind, Count - lists:sum([Of || {_, Same, Of} <- Known, Same =:= Kind])}
     || {all, Kind, Count} <- Grown
    ],
    {Known ++ [Refusal || {_, _, Count} = Refusal <- Unknown, Count > 0], Now}.

-spec counts(map()) -> refusals().
counts(#{refused := All, peers := Peers}) ->
    Counts = [{all, All} | [{Id, Refused} || #{peer := Id, refused := Refused} <- Peers]],
    maps:from_list([
        {{Id, Kind}, Count}
     || {Id, Refused} <- Counts, {Kind, Count} <- maps:to_list(Refused)
    ]).
