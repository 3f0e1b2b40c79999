%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The roll of a replica process: who may take part, what others are told of that, and
%% what becomes of those who may not.  The roll is the instance's member list.
%%
%% ```
%%   set_members, join, leave; {holt_members, ...} of another member
%%       --> the list changes: all are told, those who are out last of all
%%       --> links to those who are out are given up; once absent they are forgotten
%%   {holt_members, ...} equal to ours --> this one need not be told any more
%% '''
%%
%% Everybody tells everybody whom it knows, again after a second to those who have not said
%% the same, a few times.  Those who hear nothing of it hear it in the next hello.
-module(holt_roll).

-export([new/3, change/3, told/4, left/3, tick/2, refused/4, renamed/2, follow/2]).
-export([members/1, present/1, greeting/1, connected/2, note_call_only/1]).
-export([is_excluded/1, log_exclusion/2]).

-export_type([roll/0, change/0]).

%% What was not told to another member is told again after so long, so often.
-define(TICK_MS, 1000).
-define(TELL_MAX, 5).

%% How often to try and forget those who may not take part.
-define(FORGET_MAX, 60).

-type member() :: holt_nif:member().
-type change() ::
    {set, auto | [member()]}
    | {join, [member()], holt_members:export() | none}
    | {merge, holt_members:export()}
    | leave.

-record(roll, {
    name :: atom(),
    kind :: module(),
    %% Reads the members of the instance that this one follows.
    follows :: none | {module(), atom(), [term()]},
    members :: holt_members:members(),
    %% See is_bystander/4.
    omits_members = false :: boolean(),
    newcomers = holt_newcomers:new() :: holt_newcomers:newcomers(),
    %% The latest list of each node that waits to be merged.
    delayed = #{} :: #{node() => {Timer :: reference(), holt_members:export()}},
    untold = #{} :: #{pid() => TriesLeft :: pos_integer()},
    %% Those who may not take part any more, until they are forgotten.
    strangers = {[], 0} :: {[member()], TriesLeft :: non_neg_integer()},
    %% A timer for both.
    is_ticking = false :: boolean()
}).

-opaque roll() :: #roll{}.

%% @doc What others have said is kept over a crash; what was said at the start may be new.
-spec new(Kind :: module(), ok | adopted, holt_options:config()) -> roll().
new(Kind, Opened, Config) ->
    Roll = new(Kind, Opened, Config, holt_kind:optional(Kind, follows, [Config], none)),
    Roll#roll{omits_members = maps:get(omits_members, Config, false)}.

-spec new(module(), ok | adopted, holt_options:config(), none | tuple()) -> roll().
new(Kind, Opened, #{name := Name, members := Said, node_filter := Filter}, none) ->
    New = holt_members:new({Name, node()}, Said),
    Members =
        case Opened =:= adopted andalso holt_members:load(Name) of
            {ok, Kept} ->
                case holt_members:export(Kept) =/= none orelse holt_members:has_left(Kept) of
                    %% The timers of postponed removals ended with the previous process.
                    true -> holt_members:apply_postponed(Kept);
                    false -> New
                end;
            _ ->
                New
        end,
    Roll = #roll{name = Name, kind = Kind, follows = none, members = New},
    log_exclusion(keep(holt_members:with_filter(Filter, Members), Roll));
new(Kind, _Opened, #{name := Name}, {M, F, A} = Follows) ->
    Members = apply(M, F, A),
    keep(Members, #roll{name = Name, kind = Kind, follows = Follows, members = Members}).

%% For whoever asks, for the next replica process, and for the map that has the same members.
-spec keep(holt_members:members(), roll()) -> roll().
keep(Listed, #roll{name = Name, kind = Kind, members = Before} = Roll) ->
    Members = holt_members:with_call_only(call_only(Listed, Roll), Listed),
    _ = holt_nif:declare(Name, holt_members:declared(Members)),
    ok = holt_members:store(Name, Members),
    ok = holt_kind:optional(Kind, members_changed, [Name, Before, Members], ok),
    Roll#roll{members = Members}.

%% @doc Updates the call-only nodes, and with them the size of a quorum, after a membership event.
-spec note_call_only(roll()) -> {changed, roll()} | same.
note_call_only(#roll{members = Members} = Roll) ->
    case call_only(Members, Roll) =:= holt_members:call_only(Members) of
        true -> same;
        false -> {changed, keep(Members, Roll)}
    end.

%% A listed node stays call-only after it has gone, until it returns as a host.  One that this
%% member has never met counts as a voter, which can only make its majority larger than the others'.
-spec call_only(holt_members:members(), roll()) -> [node()].
call_only(Members, #roll{name = Name, members = Before}) ->
    View = holt_nif:info(Name),
    Present = [node() | holt_view:nodes(holt_view:present(View))],
    Gone = [
        Node
     || Node <- holt_members:call_only(Before) ++ holt_members:call_only(Members),
        lists:keymember(Node, 2, holt_members:listed(Members)),
        not lists:member(Node, Present)
    ],
    lists:usort(holt_hosting:call_only_nodes(View) ++ Gone).

%% @doc The list.
-spec members(roll()) -> holt_members:members().
members(#roll{members = Members}) ->
    Members.

%% @doc This member's list, or, where there is none, who is present.
-spec present(roll()) -> [member()].
present(#roll{name = Name, members = Members}) ->
    case {holt_members:list(Members), holt_nif:members(Name)} of
        {auto, Present} when is_list(Present) -> Present;
        {auto, _} -> [];
        {List, _} -> List -- holt_members:postponed(Members)
    end.

%% @doc What a hello says of the list: nothing, or one element.
-spec greeting(roll()) -> [holt_members:export()].
greeting(#roll{members = Members}) ->
    [Export || Export <- [holt_members:export(Members)], Export =/= none].

%% @doc Notes that a node has connected.
-spec connected(node(), roll()) -> roll().
connected(Node, #roll{newcomers = Newcomers} = Roll) ->
    Roll#roll{newcomers = holt_newcomers:connected(Node, Newcomers)}.

%% @doc This node has another name now.
-spec renamed(holt_nif:member(), roll()) -> roll().
renamed(Self, #roll{members = Members} = Roll) ->
    log_exclusion(keep(holt_members:renamed(Self, Members), Roll)).

-spec log_exclusion(roll()) -> roll().
log_exclusion(#roll{name = Name, follows = none} = Roll) ->
    ok = log_exclusion(notice, Name),
    Roll;
log_exclusion(Roll) ->
    Roll.

%% @doc Logs the cause and the remedy if an instance's node filter excludes this node.
-spec log_exclusion(notice | warning, Name :: atom()) -> ok.
log_exclusion(Level, Name) ->
    case is_excluded(Name) andalso holt_log:may_say(Name, members) of
        true ->
            holt_log_merge:log(
                Level,
                Name,
                node(),
                "holt: ~ts: node_allow or node_deny excludes this node (~ts); "
                "it has no peers and can start no children. For a node that only calls, "
                "remove it from the filter and give it the application setting ~s, "
                "or set the option attributes to ~s if it is to keep its vote",
                [
                    node(),
                    holt_syntax:hint("{hosting, false}", "hosting: false"),
                    holt_syntax:hint("#{weight => 0}", "[weight: 0]")
                ],
                #{}
            );
        false ->
            ok
    end.

%% @doc Returns whether an instance's node filter excludes this node.
-spec is_excluded(Name :: atom()) -> boolean().
is_excluded(Name) ->
    case holt_members:load(Name) of
        {ok, Members} -> not holt_members:admits(node(), Members);
        error -> false
    end.

%%--------------------------------------------------------------------
%% Changes

%% @doc Somebody wants it otherwise.  Whom this may have let in is to be met.
-spec change(change() | term(), holt_links:links(), roll()) ->
    {holt_links:links(), roll()} | unknown.
change(Change, Links, #roll{members = Members} = Roll) ->
    case is_change(Change) andalso is_admitted(Change, Members) of
        true -> apply_change(Change, Links, Roll);
        false -> unknown
    end.

-spec apply_change(change(), holt_links:links(), roll()) -> {holt_links:links(), roll()}.
apply_change({set, List}, Links, #roll{members = Members} = Roll) when is_list(List) ->
    Newcomers = holt_newcomers:listed(List, Roll#roll.newcomers),
    Wanted = holt_members:set(List, Members),
    Delay = fun({_, Node}) -> holt_newcomers:delay_ms(Node, Newcomers) end,
    Spared = [Member || Member <- holt_members:listed(Members), Delay(Member) > 0],
    Timed =
        case lists:map(Delay, Spared) of
            [] -> Roll;
            Delays -> merge_later(lists:max(Delays), self(), holt_members:export(Wanted), Roll)
        end,
    adopt(holt_members:postpone(Spared, Members, Wanted), Links, Timed#roll{newcomers = Newcomers});
apply_change(Change, Links, #roll{members = Members} = Roll) ->
    adopt(changed(Change, Members, Roll), Links, Roll).

%% The replica process passes the message to told/4.  A node's list includes its earlier ones, so
%% each node has one timer.
-spec merge_later(pos_integer(), From :: pid(), holt_members:export() | none, roll()) -> roll().
merge_later(Ms, From, Export, #roll{delayed = Delayed} = Roll) ->
    Node = node(From),
    Running = maps:filter(fun(_, {Timer, _}) -> erlang:read_timer(Timer) =/= false end, Delayed),
    case Running of
        #{Node := {_, Export}} ->
            Roll;
        #{} ->
            _ = [erlang:cancel_timer(Timer) || #{Node := {Timer, _}} <- [Running]],
            New = erlang:send_after(Ms, self(), {holt_members, From, Export}),
            Roll#roll{delayed = Running#{Node => {New, Export}}}
    end.

%% An excluded node cannot change the list by calling holt_cluster:join/2.
-spec is_admitted(change(), holt_members:members()) -> boolean().
is_admitted({merge, {{{_Ms, {_Name, Author}}, _Mode}, _Marks}}, Members) ->
    holt_members:admits(Author, Members);
is_admitted(_Local, _Members) ->
    true.

-spec is_change(term()) -> boolean().
is_change({set, auto}) ->
    true;
is_change({set, List}) ->
    holt_members:is_list(List);
is_change({join, List, Theirs}) ->
    holt_members:is_list(List) andalso (Theirs =:= none orelse holt_members:is_export(Theirs));
is_change({merge, Theirs}) ->
    holt_members:is_export(Theirs);
is_change(Change) ->
    Change =:= leave.

-spec changed(change(), Members, roll()) -> Members when Members :: holt_members:members().
changed({set, auto}, Members, _Roll) ->
    holt_members:set(auto, Members);
changed({join, List, none}, Members, Roll) ->
    holt_members:join(List, present(Roll), Members);
changed({join, List, Theirs}, Members, Roll) ->
    holt_members:join(List, present(Roll), holt_members:merge(Theirs, Members));
changed({merge, Theirs}, Members, _Roll) ->
    holt_members:merge(Theirs, Members);
changed(leave, Members, _Roll) ->
    holt_members:leave(Members).

%% @doc Adopts the members of the instance that this one follows.
-spec follow(holt_links:links(), roll()) -> {holt_links:links(), roll()}.
follow(Links, #roll{follows = none} = Roll) ->
    {Links, Roll};
follow(Links, #roll{follows = {M, F, A}} = Roll) ->
    Followed = apply(M, F, A),
    adopt(holt_members:with_call_only(call_only(Followed, Roll), Followed), Links, Roll).

%% All are told, also those who are out now; then they are strangers.
-spec adopt(holt_members:members(), holt_links:links(), roll()) -> {holt_links:links(), roll()}.
adopt(Members, Links, #roll{members = Members} = Roll) ->
    {Links, Roll};
adopt(Members, Links, #roll{name = Name} = Roll) ->
    Untold = maps:from_list([{Pid, ?TELL_MAX} || {_, Pid} <- holt_links:processes(Links)]),
    Told = spread(Links, (keep(Members, Roll))#roll{untold = Untold}),
    Out = [
        Member
     || Member <- lists:usort(known(Name) ++ holt_links:members(Links)),
        not holt_members:is_member(Member, Members),
        %% Whoever carries them wants it so.
        not holt_links:is_carried(Member, Links)
    ],
    {lists:foldl(fun holt_links:part/2, Links, Out), estrange(Out, Told)}.

%% All others that the native code has heard of.
-spec known(atom()) -> [member()].
known(Name) ->
    holt_view:members(holt_view:others(Name)).

%% @doc Another one has said who may take part, or has answered that it knows.
-spec told(pid(), holt_members:export(), holt_links:links(), roll()) ->
    {holt_links:links(), roll()}.
told(Pid, Theirs, Links, #roll{members = Members} = Roll) ->
    IsBystander = is_bystander(Pid, Theirs, Links, Roll),
    case holt_members:admits(node(Pid), Members) andalso delay_ms(Pid, Theirs, Links, Roll) of
        false ->
            {Links, Roll};
        _ when IsBystander ->
            adopt(holt_members:restrict(present(Roll), Members), Links, Roll);
        0 ->
            merge(Pid, Theirs, Links, Roll);
        Ms ->
            {Links, merge_later(Ms, Pid, Theirs, Roll)}
    end.

%% Horde's users omit `members', and may need a ready node before they call `set_members'.  So the
%% list of an instance that refuses this member's hello is no removal.  The member stays apart.
-spec is_bystander(pid(), holt_members:export(), holt_links:links(), roll()) -> boolean().
is_bystander(Pid, Theirs, Links, #roll{members = Members, omits_members = OmitsMembers}) ->
    OmitsMembers andalso holt_members:export(Members) =:= none andalso
        not lists:keymember(Pid, 2, holt_links:processes(Links)) andalso
        holt_members:is_out(holt_members:merge(Theirs, Members)).

%% A newcomer's list waits if it would remove this member or one of its peers.
-spec delay_ms(pid(), holt_members:export(), holt_links:links(), roll()) -> non_neg_integer().
delay_ms(Pid, Theirs, Links, #roll{members = Members, newcomers = Newcomers}) ->
    Merged = holt_members:merge(Theirs, Members),
    IsRemoved = fun({Peer, _}) -> not holt_members:is_member(Peer, Merged) end,
    case holt_members:is_out(Merged) orelse lists:any(IsRemoved, holt_links:processes(Links)) of
        true -> holt_newcomers:delay_ms(node(Pid), Newcomers);
        false -> 0
    end.

-spec merge(pid(), holt_members:export(), holt_links:links(), roll()) ->
    {holt_links:links(), roll()}.
merge(Pid, Theirs, Links, #roll{members = Members} = Roll) ->
    Merged = holt_members:merge(Theirs, Members),
    Newcomers = holt_newcomers:announced(added(Members, Merged), Roll#roll.newcomers),
    {Left, Adopted} = adopt(Merged, Links, Roll#roll{newcomers = Newcomers}),
    case holt_members:export(Adopted#roll.members) of
        Theirs ->
            {Left, Adopted#roll{untold = maps:remove(Pid, Adopted#roll.untold)}};
        _ ->
            ok = tell(Pid, Left, Adopted),
            {Left, Adopted}
    end.

%% A first shared list replaces that of the start options, so all its members are new.
-spec added(Before :: holt_members:members(), holt_members:members()) -> [member()].
added(Before, Members) ->
    case holt_members:export(Before) of
        none -> holt_members:listed(Members);
        _ -> holt_members:listed(Members) -- holt_members:listed(Before)
    end.

%% @doc A member of an instance without a list says that it is none any more.
-spec left(pid(), holt_links:links(), roll()) -> {holt_links:links(), roll()}.
left(Pid, Links, Roll) ->
    case [Member || {Member, Process} <- holt_links:processes(Links), Process =:= Pid] of
        [Member] -> {holt_links:part(Member, Links), estrange([Member], Roll)};
        [] -> {Links, Roll}
    end.

%% @doc Somebody who may not take part has greeted us: it may not know.
-spec refused(member(), pid(), holt_links:links(), roll()) -> holt_links:links().
refused(Member, Pid, Links, #roll{members = Members} = Roll) ->
    case holt_members:admits(node(Pid), Members) of
        true ->
            ok = tell(Pid, Links, Roll),
            holt_links:refuse(not_a_member, Member, Links);
        false ->
            holt_links:refuse(excluded_by_node_filter, Member, Links)
    end.

%%--------------------------------------------------------------------
%% Telling

-spec spread(holt_links:links(), roll()) -> roll().
spread(Links, #roll{untold = Untold} = Roll) ->
    lists:foreach(fun(Pid) -> tell(Pid, Links, Roll) end, maps:keys(Untold)),
    Left = [{Pid, Tries - 1} || {Pid, Tries} <- maps:to_list(Untold), Tries > 1],
    start_ticking(Roll#roll{untold = maps:from_list(Left)}).

%% Whoever has no room for it is told again.
-spec tell(pid(), holt_links:links(), roll()) -> ok.
tell(Pid, Links, #roll{members = Members}) ->
    case {holt_members:has_left(Members), holt_members:export(Members)} of
        {true, _} ->
            _ = holt_links:send(Pid, {holt_leave, self()}, Links),
            ok;
        {false, none} ->
            ok;
        {false, Export} ->
            _ = holt_links:send(Pid, {holt_members, self(), Export}, Links),
            ok
    end.

%%--------------------------------------------------------------------
%% Strangers

-spec estrange([member()], roll()) -> roll().
estrange(More, #roll{strangers = {Strangers, _}} = Roll) ->
    start_ticking(Roll#roll{strangers = {lists:usort(More ++ Strangers), ?FORGET_MAX}}).

%% Those who may not take part, or have said that they do not, are forgotten once they are
%% absent: nobody is to count on them.  They may also be back.
-spec forget(holt_links:links(), roll()) -> roll().
forget(_Links, #roll{strangers = {_, 0}} = Roll) ->
    Roll#roll{strangers = {[], 0}};
forget(Links, #roll{name = Name, strangers = {Strangers, Tries}} = Roll) ->
    Back = [Member || {Member, _} <- holt_links:processes(Links)],
    Left = [
        Member
     || Member <- Strangers -- Back,
        holt_nif:evict(Name, Member) =:= {error, present}
    ],
    Roll#roll{strangers = {Left, Tries - 1}}.

%% @doc What was left undone is tried again.
-spec tick(holt_links:links(), roll()) -> roll().
tick(Links, Roll) ->
    spread(Links, forget(Links, Roll#roll{is_ticking = false})).

-spec start_ticking(roll()) -> roll().
start_ticking(#roll{is_ticking = false, untold = Untold, strangers = {Strangers, _}} = Roll) when
    map_size(Untold) > 0; Strangers =/= []
->
    _ = erlang:send_after(?TICK_MS, self(), holt_tick),
    Roll#roll{is_ticking = true};
start_ticking(Roll) ->
    Roll.
