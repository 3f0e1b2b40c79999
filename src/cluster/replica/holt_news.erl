%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What becomes of the members of an instance, for the log and for handlers of events.
-module(holt_news).

-export([tell/2, note_change/1, changed_ms/1]).

%% @doc Tell what the native code has to say of a member.
-spec tell(Name :: atom(), holt_nif:effect()) -> ok.
tell(Name, {news, repaired, Member, Names, Changes, TookMs}) ->
    Figures = io_lib:format(" in ~b ms (~b changes)", [TookMs, Changes]),
    _ =
        may_log(repaired, Name, Names) andalso
            holt_log_merge:log(
                info,
                Name,
                element(2, Member),
                "holt: ~ts: resynchronized the entries of ~ts~s",
                [holt_log:member(Name, Member), {either, Figures, ""}],
                #{member => Member}
            ),
    Measurements = #{count => 1, names => Names, changes => Changes, took_ms => TookMs},
    holt_bell:tell(Name, [holt, member, repaired], Measurements, of_member(Member));
tell(Name, {news, What, Member, Names, _, _}) ->
    ok = note_change(What, Name),
    _ = What =:= up andalso is_auto(Name) andalso holt_compat:warn_joined(Name, element(2, Member)),
    _ = may_log(What, Name, Names) andalso say(What, Name, Member, Names),
    case What =:= absent andalso not is_silent(Name, Names) of
        true -> ok = holt_cut_off:check(Name);
        false -> ok
    end,
    {Event, Metadata} = event(What),
    Measurements = #{count => 1, names => Names},
    holt_bell:tell(Name, Event, Measurements, maps:merge(of_member(Member), Metadata)).

-spec is_auto(Name :: atom()) -> boolean().
is_auto(Name) ->
    case holt_members:load(Name) of
        {ok, Members} -> holt_members:list(Members) =:= auto;
        error -> false
    end.

-spec may_log(holt_nif:news(), atom(), Names :: non_neg_integer()) -> boolean().
may_log(What, Name, Names) ->
    not is_silent(Name, Names) andalso holt_log:may_say(Name, topic(What)).

%% The default instance runs on every node, also in applications that never use it.
-spec is_silent(atom(), Names :: non_neg_integer()) -> boolean().
is_silent(Name, Names) when Name =:= holt_default; Name =:= 'holt_default.groups' ->
    {Names, holt_nif:count(Name)} =:= {0, 0};
%% Its children have names, so the registry logs the same events.
is_silent('holt_default.processes', _Names) ->
    true;
is_silent(_Name, _Names) ->
    false.

%% The routine events are logged at level info, and must not crowd out the warnings about members.
-spec topic(holt_nif:news()) -> members | member_events.
topic(absent) -> members;
topic(_Routine) -> member_events.

%% A member that leaves in order has had no netsplit to act in.
-spec note_change(holt_nif:news(), Name :: atom()) -> ok.
note_change(What, _Name) when What =:= suspect; What =:= paused; What =:= left -> ok;
note_change(_What, Name) -> note_change(Name).

%% @doc Notes that other members of an instance may have acted without this one.
-spec note_change(Name :: atom()) -> ok.
note_change(Name) ->
    holt_node_facts:put({?MODULE, Name}, holt_deadline:new(0)).

%% @doc Returns when a member has last come or been lost, or this node has woken from a pause.
-spec changed_ms(Name :: atom()) -> integer() | none.
changed_ms(Name) ->
    holt_node_facts:get({?MODULE, Name}).

-spec of_member(holt_nif:member()) -> map().
of_member({_, Node} = Member) ->
    #{member => Member, node => Node}.

-spec event(holt_nif:news()) -> {holt_handlers:event(), map()}.
event(up) -> {[holt, member, up], #{}};
event(suspect) -> {[holt, member, suspect], #{}};
event(back) -> {[holt, member, back], #{}};
event(absent) -> {[holt, member, absent], #{reason => lost}};
event(What) -> {[holt, member, absent], #{reason => What}}.

%% A lost member takes names along that others may miss; the rest is told to who wants to know.
-spec say(holt_nif:news(), atom(), holt_nif:member(), non_neg_integer()) -> ok.
say(absent, Name, Member, Names) ->
    OfAll = "its names are hidden, and its children fail over, subject to the quorum",
    holt_log_merge:log(
        notice,
        Name,
        element(2, Member),
        "holt: ~ts: ~ts is unreachable from all connected members; ~s",
        [holt_log:member(Name, Member), {either, consequence(Name, Names), OfAll}],
        #{member => Member}
    );
say(What, Name, Member, _Names) ->
    holt_log_merge:log(
        info,
        Name,
        element(2, Member),
        "holt: ~ts: ~ts ~s",
        [holt_log:member(Name, Member), words(What)],
        #{member => Member}
    ).

-spec consequence(atom(), Names :: non_neg_integer()) -> io_lib:chars().
consequence(Name, Names) ->
    case holt_nif:count(Name) of
        {invalid, a_map} -> "the entries that it wrote remain";
        {invalid, a_supervisor} -> "its children fail over, subject to the quorum";
        _ -> io_lib:format("its names are hidden (~b)", [Names])
    end.

-spec words(holt_nif:news()) -> string().
words(up) -> "joined";
words(suspect) -> "disconnected; asking the other members to probe it";
words(back) -> "is reachable again";
words(paused) -> "paused because its holt application stopped";
words(left) -> "left".
