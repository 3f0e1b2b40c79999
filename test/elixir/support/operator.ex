# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Operator do
  @moduledoc "What an operator sees on a node, and children that give them something to see."

  @doc "Returns what `Holt.Cluster.overview/0` prints."
  def overview do
    {:ok, device} = StringIO.open("")
    Process.group_leader(self(), device)
    :ok = Holt.Cluster.overview()
    {:ok, {_input, output}} = StringIO.close(device)
    output
  end

  @doc "Returns the message of the `ArgumentError` that a call raises."
  def error(m, f, a) do
    {:returned, apply(m, f, a)}
  rescue
    error in ArgumentError -> Exception.message(error)
  end

  @doc "Starts a worker, unless the node's setting `:start` says otherwise."
  def start_link(options) do
    case Application.get_env(:lab, :start, :ok) do
      :ok -> Lab.Worker.start_link(options)
      :hang -> Process.sleep(:infinity)
      {:error, reason} -> {:error, reason}
    end
  end

  def spec(id, options \\ []), do: %{id: id, start: {__MODULE__, :start_link, [options]}}

  def start_children(supervisor, ids) do
    starts = for id <- ids, do: [supervisor, spec(id)]
    for result <- Lab.all({Holt.Supervisor, :start_child}, starts), do: elem({:ok, _} = result, 1)
  end

  @doc "Starts a named process below the caller."
  def name_helper(name), do: Agent.start_link(fn -> nil end, name: name)
end

defmodule Lab.Lease do
  @moduledoc "A store for one node, which grants every lease while the setting `:store` is true."
  def init(_options, _context), do: {:ok, nil}
  def acquire(_handle, _key, _ms), do: if(up?(), do: {:ok, 1, :none}, else: {:error, :closed})
  def renew(_handle, _key, _token, _ms), do: :ok
  defp up?, do: Application.get_env(:lab, :store, false)
end
