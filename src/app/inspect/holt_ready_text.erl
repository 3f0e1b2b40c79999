%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says why a node is not ready, for the log, the overview and the dashboard.
-module(holt_ready_text).

-export([explain/1]).

-spec explain([holt_cluster:not_ready()]) -> unicode:chardata().
explain(Reasons) ->
    lists:join("; ", texts(Reasons)).

%% The types and singletons of one store fail together.
-spec texts([holt_cluster:not_ready()]) -> [unicode:chardata()].
texts([{no_store, _, Why} | _] = Reasons) ->
    Alike = [Reason || {no_store, _, Its} = Reason <- Reasons, Its =:= Why],
    [[users(Alike), holt_store_status:explain(Why)] | texts(Reasons -- Alike)];
texts([{not_synchronized, Name, Nodes} | Others]) ->
    Alike = [Reason || {not_synchronized, _, Its} = Reason <- Others, Its =:= Nodes],
    [[text({not_synchronized, Name, Nodes}), like(Alike)] | texts(Others -- Alike)];
texts([{admitting_voter, _} = First | Others]) ->
    Alike = [Reason || {admitting_voter, _} = Reason <- Others],
    [[text(First), like(Alike)] | texts(Others -- Alike)];
texts([Reason | Others]) ->
    [text(Reason) | texts(Others)];
texts([]) ->
    [].

-spec users([holt_cluster:not_ready(), ...]) -> unicode:chardata().
users([{no_store, Name, _Why} | Others]) ->
    [holt_error:show(Name, 10), like(Others), " cannot use its store: "].

-spec like([holt_cluster:not_ready()]) -> unicode:chardata().
like(Others) ->
    [io_lib:format(" (like ~b more)", [length(Others)]) || Others =/= []].

-spec text(holt_cluster:not_ready() | term()) -> unicode:chardata().
text(holt_not_running) ->
    "the holt application is not running";
text(starting) ->
    "its applications are still starting";
text(stopping) ->
    "it is stopping";
text(discovering) ->
    "discovery has yet to find and try the other nodes";
text({refused, Node}) ->
    io_lib:format(
        "~ts refuses its handshake (check the cookie and TLS, or for a planned change give the "
        "check the option ignore_refused)",
        [Node]
    );
text({no_answer, Node}) ->
    io_lib:format("~ts runs, but does not answer in time", [Node]);
text({Why, _Node} = Refusal) when Why =:= release_too_old; Why =:= release_too_new ->
    holt_release:advice(Refusal);
text({restarting, Name}) ->
    [holt_log:instance(Name), " is restarting"];
text({admitting_voter, Name}) ->
    [holt_log:instance(Name), " is still giving a new member its vote"];
text({awaiting_children, Name}) ->
    [holt_log:instance(Name), " has yet to read the list of its children, or to start them"];
text({not_synchronized, Name, Nodes}) ->
    Names = lists:join(", ", lists:map(fun atom_to_list/1, Nodes)),
    [holt_log:instance(Name), " is not synchronized with ", Names];
text({too_few_members, Found, Count}) ->
    io_lib:format("~b of the ~b required members are present and synchronized", [Found, Count]);
text(OfLaterRelease) ->
    holt_error:show(OfLaterRelease, 12).
