%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the members of a supervisor say of themselves: {@link holt_cluster:attributes/2}.
%%
%% The native code has a weight for each, and bytes that it does not read.  These are what the user
%% has said, the weight too: a member that is drained weighs 0, and gets its own weight back.
%%
%% The bytes are the term `{Weight, Labels}'.  A member of an entity type has `{Weight, Status}' in
%% the place of the weight.  If it does not place by hash, one more byte follows the term.  While it
%% boots, it writes the complement of the weight, since the bytes have no room for another field.
-module(holt_attributes).

-export([parse/1, set/2, begin_with/2, restore/1, all/1, takes_children/1]).
-export([given_weight/1, set_status/2, status/1, status_of/2, statuses/1]).
-export([set_booting/2, is_booting/1, shows_booting/1]).
-export([mark_other_placement/1, places_by_hash/1]).

-export_type([status/0]).

%% HOLT_LABELS_BYTES_MAX of include/holt/children.h, less what stands around them.
-define(LABELS_BYTES_MAX, 1000).
-define(WEIGHT_MAX, 16#ffffffff).
-define(OTHER_PLACEMENT, <<1>>).

-type said() :: #{weight => non_neg_integer(), labels => map()}.
%% See holt_entity_hosting.
-type status() :: able | unable | withheld | none.
-type fields() :: #{
    weight := non_neg_integer(),
    labels := map(),
    status := status(),
    is_booting := boolean(),
    suffix := binary()
}.

%% @doc Check what a user says.
-spec parse(term()) -> {ok, said()} | {error, holt_options:cause()}.
parse(Attributes) ->
    Labels = lists:concat(["a map of at most ", ?LABELS_BYTES_MAX, " bytes"]),
    Table = [
        {weight, optional, {integer, 0, ?WEIGHT_MAX}},
        {labels, optional, fun are_labels/1, Labels}
    ],
    holt_options:check(Attributes, Table).

-spec are_labels(term()) -> boolean().
are_labels(Labels) ->
    is_map(Labels) andalso byte_size(term_to_binary(Labels)) =< ?LABELS_BYTES_MAX.

%% @doc Change those of this member; what is not named stays.
-spec set(Name :: atom(), term()) -> ok | holt_nif:invalid() | {invalid, holt_options:cause()}.
set(Name, Attributes) ->
    case parse(Attributes) of
        {ok, Said} ->
            case {write(Name, Said), Said} of
                {ok, #{weight := Weight}} -> holt_nif:children_tune(Name, weight, Weight);
                {Answer, _} -> Answer
            end;
        {error, Cause} ->
            {invalid, Cause}
    end.

%% @doc Those of the options, unless this member has some: they outlive a crash of its processes.
-spec begin_with(Name :: atom(), holt_cluster:new_attributes()) -> ok.
begin_with(Name, Attributes) ->
    case own(Name) of
        {_, <<>>} when Attributes =/= #{} -> ok = set(Name, Attributes);
        _ -> ok
    end.

%% @doc If it is a supervisor, and was drained, it takes its share again.
-spec restore(Name :: atom()) -> ok.
restore(Name) ->
    _ = holt_nif:children_tune(Name, weight, given_weight(Name)),
    ok.

%% @doc Returns the weight that this member has unless it is drained.
-spec given_weight(Name :: atom()) -> non_neg_integer().
given_weight(Name) ->
    {_, Said} = own(Name),
    map_get(weight, decode(Said)).

-spec set_status(Name :: atom(), status()) -> ok | holt_nif:invalid().
set_status(Name, Status) ->
    write(Name, #{status => Status}).

%% @doc Publishes whether this member of an entity type is booting.  It has a status already.
-spec set_booting(Name :: atom(), boolean()) -> ok | holt_nif:invalid().
set_booting(Name, IsBooting) ->
    write(Name, #{is_booting => IsBooting}).

-spec is_booting(Said :: binary()) -> boolean().
is_booting(Said) ->
    case read(Said) of
        {{Weight, _Status}, _} -> is_integer(Weight) andalso Weight < 0;
        _ -> false
    end.

%% @doc Returns what this member has last published about its boot.
-spec shows_booting(Name :: atom()) -> boolean().
shows_booting(Name) ->
    is_booting(element(2, own(Name))).

%% @doc Publishes that this member places entities otherwise than by hash.
-spec mark_other_placement(Name :: atom()) -> ok | holt_nif:invalid().
mark_other_placement(Name) ->
    write(Name, #{suffix => ?OTHER_PLACEMENT}).

-spec places_by_hash(Said :: binary()) -> boolean().
places_by_hash(Said) ->
    suffix(Said) =/= ?OTHER_PLACEMENT.

%% @doc Returns the status in a member's bytes.
-spec status(Said :: binary()) -> status().
status(Said) ->
    case read(Said) of
        {{_, Status}, _} when Status =:= able; Status =:= unable; Status =:= withheld -> Status;
        _ -> none
    end.

-spec status_of(Name :: atom(), node()) -> status().
status_of(Name, Node) ->
    Members = holt_nif:children_members(Name),
    case is_list(Members) andalso lists:keyfind({Name, Node}, 1, Members) of
        {_, _, _, Said} -> status(Said);
        false -> none
    end.

%% @doc Returns the status of each member that is present.
-spec statuses(Name :: atom()) -> #{node() => status()}.
statuses(Name) ->
    Members = holt_nif:children_members(Name),
    maps:from_list([{Node, status(Said)} || is_list(Members), {{_, Node}, _, _, Said} <- Members]).

%% @doc Those of all members that are present.
-spec all(Name :: atom()) ->
    #{holt_nif:member() => holt_cluster:attributes()} | holt_nif:invalid().
all(Name) ->
    case holt_nif:children_members(Name) of
        {invalid, Cause} ->
            {invalid, Cause};
        Members ->
            maps:from_list([
                {Member, (decode(Said))#{weight := Weight}}
             || {Member, _Actor, Weight, Said} <- Members
            ])
    end.

%% @doc Does this member weigh anything?
-spec takes_children(Name :: atom()) -> boolean().
takes_children(Name) ->
    element(1, own(Name)) > 0.

-spec own(atom()) -> {Weight :: non_neg_integer(), Said :: binary()}.
own(Name) ->
    Members = holt_nif:children_members(Name),
    case is_list(Members) andalso lists:keyfind({Name, node()}, 1, Members) of
        {_, _, Weight, Said} -> {Weight, Said};
        false -> {0, <<>>}
    end.

-spec write(atom(), Changes :: map()) -> ok | holt_nif:invalid().
write(Name, Changes) ->
    {_, Said} = own(Name),
    Before = (decode(Said))#{
        status => status(Said), is_booting => is_booting(Said), suffix => suffix(Said)
    },
    #{labels := Labels, suffix := Suffix} = Fields = maps:merge(Before, Changes),
    Pair = term_to_binary({first_element(Fields), Labels}),
    holt_nif:children_tune(Name, labels, <<Pair/binary, Suffix/binary>>).

-spec suffix(Said :: binary()) -> binary().
suffix(Said) ->
    try
        <<131, 104, 2, _/binary>> = Said,
        {_Pair, Used} = binary_to_term(Said, [used]),
        binary:part(Said, Used, byte_size(Said) - Used)
    catch
        error:_ -> <<>>
    end.

-spec first_element(fields()) -> non_neg_integer() | {integer(), status()}.
first_element(#{weight := Weight, status := none}) -> Weight;
first_element(#{weight := Weight, status := Status, is_booting := true}) -> {bnot Weight, Status};
first_element(#{weight := Weight, status := Status}) -> {Weight, Status}.

-spec decode(binary()) -> holt_cluster:attributes().
decode(Said) ->
    case read(Said) of
        {{Weight, _Status}, Labels} when is_integer(Weight), Weight < 0 ->
            #{weight => bnot Weight, labels => Labels};
        {{Weight, _Status}, Labels} ->
            #{weight => Weight, labels => Labels};
        {Weight, Labels} ->
            #{weight => Weight, labels => Labels}
    end.

%% The bytes may be those of a peer.  Invalid ones stand for the defaults.
-spec read(binary()) -> {term(), Labels :: map()}.
read(Said) ->
    try
        %% A pair, and so not compressed.
        <<131, 104, 2, _/binary>> = Said,
        {_, #{}} = binary_to_term(Said)
    catch
        error:_ -> {1, #{}}
    end.
