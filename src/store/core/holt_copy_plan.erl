%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides the steps of {@link holt_entity:copy_all/2}, and what becomes of a copy that has
%% been interrupted.
%%
%% Each store keeps one <em>mark</em> per type, which names a copy and its phase:
%%
%% ```
%%   target   clearing -> incomplete ----------------> verified ----------> copied
%%   source                    closing -> closed ----------------> moved
%%                                |          |
%%                                +----------+--> reopened
%% '''
%%
%% A mark changes only by compare-and-swap, and never gets a value twice.  Each write to the target
%% presents the mark of its phase.  So a statement that runs twice or late changes nothing.
%%
%% The types may have different sources, so the first one, the <em>leader</em>, decides for all.
%% The commit point is the swap of its mark to `moved'.  A copy undoes nothing itself.  Any node
%% that takes it for dead swaps that mark to `reopened', and only one of the two swaps can succeed.
%% A wrong suspicion therefore costs a repeat, but no state.
%%
%% Before the commit point a failure reopens the source, and a repeat clears the target.  After it,
%% the types stay closed, and a repeat only opens the target.
-module(holt_copy_plan).

-export([plan/2, settle/3, refusal/1, barrier/1]).

-export_type([copy/0, mark/0, refusal/0, found/0, step/0, action/0]).

%% The leader comes first among the types.
-type copy() :: {Id :: binary(), node(), Types :: [module(), ...]}.
-type phase() :: clearing | incomplete | verified | copied | closing | closed | moved | reopened.
-type mark() :: {phase(), copy()} | none.
-type refusal() :: copying | moved | incomplete.
%% The target's mark has to be read first, and the source's has to be settled.  A copy that was
%% `verified' has then failed for good if its source is `reopened'.
-type found() :: {module(), Source :: mark(), Target :: mark()}.
-type step() ::
    check | mark_target | clear | drain | close | copy | verify | commit | finish | open_target.
-type action() ::
    {swap, source | target, module(), Old :: mark(), New :: mark()}
    | {clear | fence | copy, module(), mark()}
    | {check_empty, module(), Otherwise :: already_copied | target_not_empty}
    | {raise_tokens | verify | check_unchanged | count, module()}
    | check_members
    | drain
    | close_members.
-type steps() :: [{step(), [action()]}].

%% @doc Returns the actions of a copy, which ends at the first one that fails.
-spec plan(copy(), [found(), ...]) -> {ok, steps()} | {error, {Why :: atom(), module()}}.
plan({_Id, _Node, Types}, [{_Leader, {moved, {_, _, Types} = Earlier}, _} | _] = Found) ->
    case [Type || {Type, _, _} = Its <- Found, not is_committed(Its, Earlier)] of
        [] -> {ok, [{finish, [{count, Type} || Type <- Types]}, open_target(Earlier)]};
        [Type | _] -> {error, {already_moved, Type}}
    end;
plan(Copy, Found) ->
    Obstacles = [{obstacle(Source, Target), Type} || {Type, Source, Target} <- Found],
    case [Obstacle || {Why, _Type} = Obstacle <- Obstacles, Why =/= none] of
        [] -> {ok, steps(Copy, Found)};
        [First | _] -> {error, First}
    end.

-spec is_committed(found(), copy()) -> boolean().
is_committed({_Type, {moved, Copy}, {verified, Copy}}, Copy) -> true;
is_committed({_Type, {moved, Copy}, {copied, Copy}}, Copy) -> true;
is_committed(_Found, _Copy) -> false.

%% A map loses its mark with its last node.  The verified copy may then be all that is left.
-spec obstacle(Source :: mark(), Target :: mark()) -> atom().
obstacle({reopened, _}, {verified, _}) ->
    none;
obstacle(Source, Target) ->
    case {refusal(Source), refusal(Target), Target} of
        {copying, _, _} -> other_copy;
        {moved, _, _} -> already_moved;
        {incomplete, _, _} -> source_incomplete;
        {none, copying, _} -> other_copy;
        {none, _, {verified, _}} -> source_lost;
        {none, _, _} -> none
    end.

%% The leader closes first, so another type never waits for a mark that is yet to be written.  The
%% members are closed a second time to check, before the commit, that none of them serves.
-spec steps(copy(), [found(), ...]) -> steps().
steps({_Id, _Node, [Leader | Others] = Types} = Copy, Found) ->
    Each = fun(Action) -> [{Action, Type} || Type <- Types] end,
    Fresh = [
        {check_empty, Type, why_not_empty(Mark)}
     || {Type, _, Mark} <- Found, refusal(Mark) =/= incomplete
    ],
    Taken = [{swap, target, Type, Mark, {clearing, Copy}} || {Type, _, Mark} <- Found],
    Cleared = [{clear, Type, {clearing, Copy}} || Type <- Types],
    Closing = [{swap, source, Type, Mark, {closing, Copy}} || {Type, Mark, _} <- Found],
    Fenced = [{fence, Type, {closed, Copy}} || Type <- Types],
    Commit = swaps(source, [Leader], closed, moved, Copy),
    [
        {check, [check_members | Fresh]},
        {mark_target, Each(raise_tokens) ++ Taken},
        {clear, Cleared ++ swaps(target, Types, clearing, incomplete, Copy)},
        {drain, [drain]},
        {close, Closing ++ [close_members | swaps(source, Types, closing, closed, Copy)] ++ Fenced},
        {copy, [{copy, Type, {incomplete, Copy}} || Type <- Types]},
        {verify, Each(verify) ++ swaps(target, Types, incomplete, verified, Copy)},
        {commit, [close_members | Each(check_unchanged)] ++ Commit},
        {finish, swaps(source, Others, closed, moved, Copy)},
        open_target(Copy)
    ].

-spec why_not_empty(Target :: mark()) -> already_copied | target_not_empty.
why_not_empty({copied, _}) -> already_copied;
why_not_empty(_Mark) -> target_not_empty.

-spec open_target(copy()) -> {step(), [action()]}.
open_target({_Id, _Node, Types} = Copy) ->
    {open_target, swaps(target, Types, verified, copied, Copy)}.

-spec swaps(source | target, [module()], From :: phase(), To :: phase(), copy()) -> [action()].
swaps(Side, Types, From, To, Copy) ->
    [{swap, Side, Type, {From, Copy}, {To, Copy}} || Type <- Types].

%% @doc Returns the next swap for a source that a dead copy has left closed.  The leader's mark has
%% to be read after the type's.  A node that has the leader on the target cannot decide.
-spec settle(module(), mark(), OfLeader :: mark()) -> {module(), Old :: mark(), mark()} | wait.
settle(Type, {_Phase, {_, _, [Leader | _]} = Copy} = Mark, OfLeader) ->
    case {OfLeader, refusal(OfLeader)} of
        {{_, Copy}, copying} -> {Leader, OfLeader, {reopened, Copy}};
        {{_, Copy}, moved} -> {Type, Mark, {moved, Copy}};
        {_, incomplete} -> wait;
        _Failed -> {Type, Mark, {reopened, Copy}}
    end.

%% @doc Returns why no node may run entities on a store with this mark.
-spec refusal(mark()) -> refusal() | none.
refusal({closing, _}) -> copying;
refusal(Mark) -> barrier(Mark).

%% @doc Returns why the store itself refuses loads and saves.  While it is `closing', the entities
%% still finish their requests.
-spec barrier(mark()) -> refusal() | none.
barrier({closed, _}) -> copying;
barrier({moved, _}) -> moved;
barrier({Phase, _}) when Phase =:= clearing; Phase =:= incomplete; Phase =:= verified -> incomplete;
barrier(_OpenOrClosing) -> none.
