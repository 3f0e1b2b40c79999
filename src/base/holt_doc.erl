%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A parse transform that publishes a public module's EDoc comments on OTP 27 and later.
%%
%% OTP 25 and 26 cannot compile `-doc' attributes, so the source has EDoc comments. On later
%% releases this module adds the equivalent attributes in Markdown, which the shell's `h' and
%% ExDoc read. As in EDoc, a comment precedes its module or spec, and follows its type.
-module(holt_doc).

-export([parse_transform/2]).

-type form() :: erl_parse:abstract_form() | erl_parse:form_info().

%% Regular expressions and their replacements, for text outside code blocks.
-define(MARKUP, [
    {"`([^']*)'", "`\\1`"},
    {"\\{@link\\s+(\\w+)\\(\\)\\}", "`t:\\1/0`"},
    {"\\{@link\\s+(\\w+)\\}", "`m:\\1`"},
    {"\\{@link\\s+([^}]*)\\}", "`\\1`"},
    {"\\b(docs/[\\w/-]+\\.md)", "[\\1](\\1)"},
    {"^== (.*) ==$", "## \\1"},
    {"^</?ul>$|</li>|^@doc ", ""},
    {"^<li>", "- "},
    {"^    ", "  "},
    {"^@see (.*)", "\nSee `\\1`."},
    {"^@equiv (.*)", "Equivalent to `\\1`."}
]).

-spec parse_transform([form()], Options :: list()) -> [form()].
parse_transform([{attribute, _, file, {File, _}} | _] = Forms, _Options) ->
    case list_to_integer(erlang:system_info(otp_release)) >= 27 andalso file:read_file(File) of
        {ok, Source} ->
            Lines = string:split(unicode:characters_to_list(Source), "\n", all),
            annotate(Forms, File, File, Lines);
        _ ->
            Forms
    end.

%% Forms from included files have line numbers in those files.
-spec annotate([form()], Current :: string(), File :: string(), [string()]) -> [form()].
annotate([], _Current, _File, _Lines) ->
    [];
annotate([{attribute, _, file, {Current, _}} = Form | Forms], _, File, Lines) ->
    [Form | annotate(Forms, Current, File, Lines)];
annotate([{attribute, Anno, Kind, _} = Form | Forms], File, File, Lines) ->
    {Above, Below} = lists:split(erl_anno:line(Anno) - 1, Lines),
    Annotated =
        if
            Kind =:= module -> [Form | attribute(moduledoc, Anno, preceding(Above))];
            Kind =:= spec -> attribute(doc, Anno, preceding(Above)) ++ [Form];
            Kind =:= type; Kind =:= opaque -> attribute(doc, Anno, following(Below)) ++ [Form];
            true -> [Form]
        end,
    Annotated ++ annotate(Forms, File, File, Lines);
annotate([Form | Forms], Current, File, Lines) ->
    [Form | annotate(Forms, Current, File, Lines)].

-spec preceding([string()]) -> [string()].
preceding(Above) ->
    Comment = lists:reverse(comment(lists:reverse(Above))),
    lists:dropwhile(fun(Line) -> not lists:prefix("@", Line) end, Comment).

-spec following([string()]) -> [string()].
following(Below) ->
    [_LastLine | Rest] = lists:dropwhile(fun(Line) -> not lists:suffix(".", Line) end, Below),
    comment(Rest).

-spec comment([string()]) -> [string()].
comment(["%% " ++ Text | Lines]) -> [Text | comment(Lines)];
comment(["%%" | Lines]) -> ["" | comment(Lines)];
comment(_) -> [].

-spec attribute(doc | moduledoc, erl_anno:anno(), [string()]) -> [form()].
attribute(_Name, _Anno, []) -> [];
attribute(Name, Anno, ["@private" | _]) -> [{attribute, Anno, Name, false}];
attribute(Name, Anno, Comment) -> [{attribute, Anno, Name, markdown(Comment)}].

-spec markdown([string()]) -> string().
markdown(Lines) ->
    {Text, Rest} = lists:splitwith(fun(Line) -> Line =/= "```" end, Lines),
    Replace = fun({Pattern, New}, Old) ->
        re:replace(Old, Pattern, New, [global, multiline, unicode, {return, list}])
    end,
    Prose = lists:foldl(Replace, lists:append(lists:join("\n", Text)), ?MARKUP),
    case lists:splitwith(fun(Line) -> Line =/= "'''" end, Rest) of
        {["```" | Code], ["'''" | More]} ->
            Block = [[lists:nthtail(min(2, length(Line)), Line), "\n"] || Line <- Code],
            lists:flatten([Prose, "\n```erlang\n", Block, "```\n", markdown(More)]);
        _ ->
            Prose
    end.
