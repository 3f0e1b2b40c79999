# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Registry do
  @moduledoc """
  Stands in for `Horde.Registry` while a cluster moves to holt; see `Holt.FromHorde`.

  It has the functions, options and `use` of that module. New names go to the library in charge,
  and lookups find the names of both. Listeners hear of each name once.
  """

  import Kernel, except: [send: 2]

  alias Holt.FromHorde.{Board, Bridge, Instance, Side}

  @compile {:no_warn_undefined, Horde.Registry}

  @init_options [:listeners, :meta, :keys, :distribution_strategy, :members, :delta_crdt_options]
  # Together they outlast holt's probe of a lost node.
  @claim_tries 500
  @claim_ms 10

  @type options :: [option()]
  @type option :: {atom(), term()}

  @doc "Returns the result of `init/1`, or `:ignore`."
  @callback init(argument :: term()) :: {:ok, term()} | :ignore

  @doc "Returns a specification to start the module under a supervisor."
  @callback child_spec(argument :: term()) :: Supervisor.child_spec()

  @doc false
  defmacro __using__(options), do: Bridge.using(__MODULE__, options)

  @doc "Returns a specification to start a registry under a supervisor."
  @spec child_spec(options()) :: Supervisor.child_spec()
  def child_spec(options) when is_list(options) do
    id = Keyword.get(options, :name, __MODULE__)
    %{id: id, start: {__MODULE__, :start_link, [options]}, type: :supervisor}
  end

  @doc "Starts the registry in both libraries, with Horde's options."
  @spec start_link(options()) :: Supervisor.on_start()
  def start_link(options) when is_list(options) do
    {own, others} = Keyword.split(options, @init_options)
    result = init(own)
    Bridge.start_link(:registry, fn -> result end, others)
  end

  @doc "Starts the registry with the options that the module's `c:init/1` returns."
  @spec start_link(module(), term(), keyword()) :: Supervisor.on_start()
  def start_link(module, argument, options \\ []) do
    Bridge.start_link(:registry, fn -> module.init(argument) end, options)
  end

  @doc "Checks Horde's options, for the end of a module's `c:init/1`."
  @spec init(options()) :: {:ok, map()}
  def init(options) when is_list(options), do: Bridge.require_horde(:registry).init(options)

  @doc "Stops the registry in both libraries."
  @spec stop(Supervisor.supervisor(), term(), timeout()) :: :ok
  def stop(registry, reason \\ :normal, timeout \\ 5000), do: Bridge.stop(registry, reason, timeout)

  ## Writing names

  @doc "Registers the calling process under `key`."
  @spec register(atom(), term(), term()) :: {:ok, pid()} | {:error, {:already_registered, pid()}}
  def register(registry, key, value) when is_atom(registry) do
    case lookup(registry, key) do
      [] -> claim(registry, key, & &1.register(registry, key, value))
      [{pid, _value}] -> {:error, {:already_registered, pid}}
    end
  end

  @doc false
  @spec register_name(Holt.Registry.name(), pid()) :: :yes | :no
  def register_name(name, pid),
    do: claim(elem(name, 0), elem(name, 1), & &1.register_name(name, pid))

  # Horde takes hundreds of milliseconds to replicate a name. So while children return to it, their
  # names go to holt as well, where callers and second starts find them at once.
  defp claim(registry, key, register) do
    cond do
      Side.in_charge(registry) == :holt ->
        claim_in_holt(registry, key, register, @claim_tries)

      holt_active?(registry) ->
        result = claim_in_holt(registry, key, register, @claim_tries)
        if claimed?(result), do: register.(Horde.Registry), else: result

      true ->
        register.(Horde.Registry)
    end
  end

  # Horde drops a child whose failover finds its name taken, and holt shows the names of a lost node
  # until it has probed that node. So a dead holder is waited for.
  defp claim_in_holt(registry, key, register, tries) do
    result = register.(Holt.Registry)

    with false <- claimed?(result) or tries == 0,
         [{holder, _}] <- Holt.Registry.lookup(registry, key),
         false <- Side.alive?(holder) do
      Process.sleep(@claim_ms)
      claim_in_holt(registry, key, register, tries - 1)
    else
      true -> result
      [] -> register.(Holt.Registry)
    end
  end

  defp claimed?(result), do: result == :yes or match?({:ok, _}, result)

  defp holt_active?(registry) do
    instance = Instance.get(registry)
    instance == nil or Board.holt_active?(instance)
  end

  @doc "Unregisters `key`."
  @spec unregister(atom(), term()) :: :ok
  def unregister(registry, key) when is_atom(registry) do
    write(registry, fn
      Holt.Registry -> Holt.Registry.unregister_key(registry, key)
      Horde.Registry -> Horde.Registry.unregister(registry, key)
    end)
  end

  @doc false
  @spec unregister_name(Holt.Registry.name()) :: :ok
  def unregister_name(name) do
    write(elem(name, 0), & &1.unregister_name({elem(name, 0), elem(name, 1)}))
  end

  @doc "Unregisters the caller's `key` if its value matches."
  @spec unregister_match(atom(), term(), term(), list()) :: :ok
  def unregister_match(registry, key, pattern, guards \\ []) when is_list(guards) do
    write(registry, & &1.unregister_match(registry, key, pattern, guards))
  end

  @doc "Updates the value of the caller's `key`. Returns `{new, old}`, or `:error`."
  @spec update_value(atom(), term(), (term() -> term())) :: {term(), term()} | :error
  def update_value(registry, key, fun) when is_atom(registry) do
    case lookup(registry, key) do
      [{pid, old}] when pid == self() ->
        new = fun.(old)
        write(registry, & &1.update_value(registry, key, fn _ -> new end))
        {new, old}

      _other ->
        :error
    end
  end

  # The spare side comes first; see `Holt.FromHorde.NameMover`.
  defp write(registry, fun) do
    side = Side.in_charge(registry)
    Side.spare(registry, side, :ok, fun)
    fun.(Side.module(side, :registry))
    :ok
  end

  ## Reading names

  @doc "Returns `[{pid, value}]` for a living process that has `key`, or `[]`."
  @spec lookup(atom(), term()) :: [{pid(), term()}]
  def lookup(registry, key) when is_atom(registry) do
    find(registry, fn
      Holt.Registry -> Enum.filter(Holt.Registry.lookup(registry, key), &Side.alive?(elem(&1, 0)))
      Horde.Registry -> Horde.Registry.lookup(registry, key)
    end)
  end

  @doc "Looks up a via tuple, as `lookup/2` does."
  @spec lookup({:via, module(), {atom(), term()}}) :: [{pid(), term()}]
  def lookup({:via, _module, {registry, key}}), do: lookup(registry, key)

  @doc false
  @spec whereis({:via, module(), {atom(), term()}}) :: [{pid(), term()}]
  def whereis(via), do: lookup(via)

  @doc false
  @spec whereis_name(Holt.Registry.name()) :: pid() | :undefined
  def whereis_name(name) do
    found = holder(name)

    if :holt_holder.is_in_question(found),
      do: :holt_holder.await(fn -> holder(name) end, []),
      else: found
  end

  defp holder(name) do
    case lookup(elem(name, 0), elem(name, 1)) do
      [{pid, _value}] -> pid
      [] -> :undefined
    end
  end

  @doc false
  @spec send(Holt.Registry.name(), message) :: message when message: term()
  def send(name, message) do
    case holder(name) do
      :undefined -> :erlang.error(:badarg, [name, message])
      pid -> Kernel.send(pid, message)
    end
  end

  @doc "Returns `[{pid, value}]` if the value under `key` matches, or `[]`."
  @spec match(atom(), term(), term(), list()) :: [{pid(), term()}]
  def match(registry, key, pattern, guards \\ []) when is_list(guards) do
    find(registry, & &1.match(registry, key, pattern, guards))
  end

  @doc "Returns the number of entries that `match/4` would return."
  @spec count_match(atom(), term(), term(), list()) :: non_neg_integer()
  def count_match(registry, key, pattern, guards \\ []) do
    length(match(registry, key, pattern, guards))
  end

  @doc "Calls a function with the result of `lookup/2`, unless that is empty."
  @spec dispatch(atom(), term(), ([tuple()] -> term()) | {module(), atom(), list()}, keyword()) ::
          :ok
  def dispatch(registry, key, fun_or_mfa, _options \\ []) do
    case {lookup(registry, key), fun_or_mfa} do
      {[], _} -> :ok
      {entries, {module, function, arguments}} -> apply(module, function, [entries | arguments])
      {entries, fun} -> fun.(entries)
    end

    :ok
  end

  @doc "Returns the keys of a process."
  @spec keys(atom(), pid()) :: [term()]
  def keys(registry, pid), do: Enum.uniq(collect(registry, & &1.keys(registry, pid)))

  @doc "Runs a match specification over all `{key, pid, value}` entries."
  @spec select(atom(), Holt.Registry.spec()) :: [term()]
  def select(registry, spec) when is_atom(registry) and is_list(spec) do
    keyed = Enum.map(spec, &with_key/1)

    registry
    |> collect(& &1.select(registry, keyed))
    |> Enum.uniq_by(&elem(&1, 0))
    |> Enum.map(&elem(&1, 1))
  end

  # A name that is moving is on both sides. The registry refuses an invalid clause.
  defp with_key({head, guards, [_ | _] = body}) do
    {head, guards, List.update_at(body, -1, &{{{:element, 1, :"$_"}, &1}})}
  end

  defp with_key(invalid), do: invalid

  @doc "Returns the number of names."
  @spec count(atom()) :: non_neg_integer()
  def count(registry) when is_atom(registry) do
    side = Side.in_charge(registry)

    case Side.spare(registry, side, 0, & &1.count(registry)) do
      none when none in [0, :undefined] -> Side.module(side, :registry).count(registry)
      _some -> length(select(registry, [{{:_, :_, :_}, [], [true]}]))
    end
  end

  # The side in charge is read again, because a name may have moved there between the two reads.
  defp find(registry, fun) do
    side = Side.in_charge(registry)

    with [] <- fun.(Side.module(side, :registry)),
         [] <- Side.spare(registry, side, [], fun),
         do: fun.(Side.module(side, :registry))
  end

  # In this order, a name that moves meanwhile is not missed.
  defp collect(registry, fun) do
    side = Side.in_charge(registry)
    spare = Side.spare(registry, side, [], fun)
    fun.(Side.module(side, :registry)) ++ spare
  end

  ## Metadata

  @doc "Reads the registry's metadata. Returns `{:ok, value}`, or `:error`."
  @spec meta(atom(), term()) :: {:ok, term()} | :error
  def meta(registry, key) when is_atom(registry) do
    # A child that returns to Horde would otherwise miss what its predecessor has just saved.
    if holt_active?(registry),
      do: Holt.Registry.meta(registry, key),
      else: Horde.Registry.meta(registry, key)
  end

  @doc "Stores metadata in both libraries."
  @spec put_meta(atom(), term(), term()) :: :ok
  def put_meta(registry, key, value), do: write(registry, & &1.put_meta(registry, key, value))

  @doc "Deletes metadata in both libraries."
  @spec delete_meta(atom(), term()) :: :ok
  def delete_meta(registry, key), do: write(registry, & &1.delete_meta(registry, key))
end
