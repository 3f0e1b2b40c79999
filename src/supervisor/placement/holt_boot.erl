%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows which supervisors have started in a boot that has yet to end.  Their children may
%% need what comes later in the tree, so booted members give them none.
%%
%% A node boots while its boot script runs or any application is starting.  The latter is all that
%% shows under `mix run'.  A supervisor that a shell, a script or a test starts is booted at once,
%% and none goes back to booting when an application starts later.
%%
%% Nothing announces the end of a boot.  So the server polls, and also looks whenever it is asked.
-module(holt_boot).

-behaviour(gen_server).

-export([new_table/0, watch/1, is_booting/1, applications/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(POLL_MS, 50).
%% The application controller does not answer while it stops an application.
-define(LOOK_MS, 200).
%% The server waits longer than those who ask it.
-define(CONTROLLER_MS, 5000).

-type timer() :: reference() | none.

%% @doc Creates the table of the booting supervisors, for the calling process.
-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    ok.

%% @doc Notes that a supervisor starts, and returns whether it is booting.
-spec watch(Name :: atom()) -> boolean().
watch(Name) ->
    true = ets:insert(?MODULE, {Name}),
    is_booting(Name).

-spec is_booting(Name :: atom()) -> boolean().
is_booting(Name) ->
    is_watched(Name) andalso is_watched_after_look(Name).

-spec is_watched_after_look(Name :: atom()) -> boolean().
is_watched_after_look(Name) ->
    try
        gen_server:call(?MODULE, look, ?LOOK_MS)
    catch
        exit:_LateOrStopped -> ok
    end,
    is_watched(Name).

%% A supervisor outlives the holt application.
-spec is_watched(Name :: atom()) -> boolean().
is_watched(Name) ->
    try
        ets:member(?MODULE, Name)
    catch
        error:badarg -> false
    end.

%% @doc Asks the application controller, and returns the started applications if none is starting.
-spec applications(Ms :: pos_integer()) ->
    {started, [{Application :: atom(), application:restart_type()}]} | starting | no_answer.
applications(Ms) ->
    try holt_deadline:within(fun application:info/0, Ms) of
        {ok, Info} ->
            case maps:from_list(Info) of
                #{starting := [], started := Started} -> {started, Started};
                #{starting := [_ | _]} -> starting
            end;
        timeout ->
            no_answer
    catch
        exit:_ControllerIsGone -> no_answer
    end.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, timer()}.
init([]) ->
    {ok, poll(none)}.

%% @private
-spec handle_call(term(), gen_server:from(), timer()) -> {reply, term(), timer()}.
handle_call(look, _From, Timer) ->
    {reply, ok, look(Timer)};
handle_call(_Request, _From, Timer) ->
    {reply, {error, unsupported}, Timer}.

%% @private
-spec handle_cast(term(), timer()) -> {noreply, timer()}.
handle_cast(_Message, Timer) ->
    {noreply, Timer}.

%% @private
-spec handle_info(term(), timer()) -> {noreply, timer()}.
handle_info({timeout, Timer, look}, Timer) ->
    {noreply, look(none)};
handle_info(_Message, Timer) ->
    {noreply, Timer}.

%% The names are read first, since one that is added during the look may belong to a later boot.
-spec look(timer()) -> timer().
look(Timer) ->
    Names = [Name || {Name} <- ets:tab2list(?MODULE)],
    case Names =/= [] andalso has_ended() of
        true -> lists:foreach(fun note_end/1, Names);
        false -> ok
    end,
    poll(Timer).

-spec has_ended() -> boolean().
has_ended() ->
    holt_node_stop:has_booted() andalso
        (holt_node_stop:is_stopping() orelse are_applications_started()).

-spec are_applications_started() -> boolean().
are_applications_started() ->
    case applications(?CONTROLLER_MS) of
        {started, _} -> true;
        _StartingOrNoAnswer -> false
    end.

-spec note_end(Name :: atom()) -> ok.
note_end(Name) ->
    true = ets:delete(?MODULE, Name),
    holt_children:notify_host(Name).

-spec poll(timer()) -> timer().
poll(none) ->
    case ets:info(?MODULE, size) of
        0 -> none;
        _ -> erlang:start_timer(?POLL_MS, self(), look)
    end;
poll(Timer) ->
    Timer.
