%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Looks up a DNS name, over TCP if the answer is too large for UDP.
%%
%% `inet_res' is meant to do that itself, but some OTP releases fail with `formerr' on a truncated
%% answer.  They then try the next search domain, which hides that error.  So the search is here.
-module(holt_dns_lookup).

-include_lib("kernel/include/inet.hrl").

-export([records/3]).

-export_type([type/0, dns_record/0]).

-type type() :: a | aaaa | srv.
-type dns_record() :: inet:ip_address() | {integer(), integer(), integer(), Target :: string()}.
-type result() :: {ok, [dns_record()]} | {error, term()}.

%% @doc Returns the records of the first name in the search order that has any.
-spec records(Name :: string(), type(), Ms :: pos_integer()) -> result().
records(Name, Type, Ms) ->
    first(candidates(Name), Type, holt_deadline:new(Ms), nxdomain).

%% The order is that of inet_res.
-spec candidates(string()) -> [string()].
candidates(Name) ->
    _ = inet_db:res_update_conf(),
    Domains = [string:trim(Domain, both, ".") || Domain <- inet_db:get_searchlist()],
    Searched = [Name ++ "." ++ Domain ++ "." || Domain <- Domains, Domain =/= ""],
    case {lists:last(Name), lists:member($., Name)} of
        {$., _} -> [Name];
        {_, true} -> [Name ++ "." | Searched];
        {_, false} -> Searched ++ [Name ++ "."]
    end.

%% The reason is the first one other than `nxdomain', which most search domains answer.
-spec first([string()], type(), holt_deadline:deadline(), Reason :: term()) -> result().
first([], _Type, _Deadline, Reason) ->
    {error, Reason};
first([Name | Names], Type, Deadline, Reason) ->
    case lookup(Name, Type, Deadline) of
        {ok, Records} -> {ok, Records};
        {error, First} when Reason =:= nxdomain -> first(Names, Type, Deadline, First);
        {error, _} -> first(Names, Type, Deadline, Reason)
    end.

-spec lookup(string(), type(), holt_deadline:deadline()) -> result().
lookup(Name, Type, Deadline) ->
    case inet_res:getbyname(Name, Type, holt_deadline:left(Deadline)) of
        {ok, #hostent{h_addr_list = Records}} -> {ok, Records};
        {error, formerr} -> lookup_by_tcp(lists:droplast(Name), Type, Deadline);
        {error, Reason} -> {error, Reason}
    end.

-spec lookup_by_tcp(string(), type(), holt_deadline:deadline()) -> result().
lookup_by_tcp(Name, Type, Deadline) ->
    case inet_res:lookup(Name, in, Type, [{usevc, true}], holt_deadline:left(Deadline)) of
        [] -> {error, truncated_and_no_answer_over_tcp};
        Records -> {ok, Records}
    end.
