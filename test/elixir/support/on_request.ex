# SPDX-License-Identifier: Apache-2.0
defmodule Lab.OnRequest do
  @moduledoc "Requests that start their child, a `Lab.Sink`. It also runs on the previous release."
  import Lab.Finding, only: [via: 1]

  @doc "Options: those of `Lab.Sink`, `restart`, and `before_name`, which is `{m, f, a}`."
  def spec(key, ledger, options \\ []) do
    {restart, options} = Keyword.pop(options, :restart, :transient)
    start = {__MODULE__, :start_link, [[key: key, ledger: ledger, name: via(key)] ++ options]}
    %{id: key, start: start, restart: restart}
  end

  def start_link(options) do
    with {m, f, a} <- options[:before_name], do: apply(m, f, a)
    Lab.Sink.start_link(options)
  end

  def call(spec, item, timeout \\ 60_000) do
    options = [start: {Lab.Dynamic, spec}, timeout: timeout]
    Lab.attempt(Holt, :call, [via(spec.id), {:add, item}, options])
  end

  def cast(spec, item), do: Holt.cast(via(spec.id), {:add, item}, start: {Lab.Dynamic, spec})
  def cast_all(casts), do: Enum.each(casts, fn {spec, item} -> :ok = cast(spec, item) end)
  def find(spec), do: :holt_supervisor.find_or_start(Lab.Dynamic, via(spec.id), spec, 60_000)

  @doc "Sends the numbers 1 to 7 in each form, of which only the first must have the start."
  def each_form(spec), do: each_form(spec, via(spec.id))

  def each_form(spec, via) do
    start = {Lab.Dynamic, spec}
    :ok = Holt.send(via, {:add, 1}, start: start)
    :ok = Holt.cast(via, {:add, 2})
    :ok = Holt.cast(via, {:add, 3}, start: start)
    :ok = :holt.send(via, {:add, 4}, %{start: start})
    :ok = :holt.cast(via, {:add, 5}, %{start: start})
    :ok = :holt.call(via, {:add, 6}, %{start: start, timeout: :infinity})
    :ok = Holt.call(via, {:add, 7}, timeout: 60_000)
  end

  def note_and_exit(book), do: send(book, :handled) && exit(:noproc)

  @doc "Counts the starters that a suspended server of turns has not heard yet."
  def unread_by_turns do
    {:messages, messages} = Process.info(Process.whereis(:holt_start_turns), :messages)
    Enum.count(messages, &match?({:"$gen_call", _, _}, &1))
  end

  @doc "Counts the processes that wait for a turn, or have it."
  def starters do
    {:monitors, monitors} = Process.info(Process.whereis(:holt_start_turns), :monitors)
    length(monitors)
  end

  @doc "Returns the caller's reductions for a request to a running child, in each of these forms."
  def reductions(function, key, forms) do
    for last <- forms do
      %{} = Holt.call(via(key), :ops, start: {Lab.Dynamic, Lab.Finding.spec(key)}, timeout: 60_000)
      {:reductions, before} = Process.info(self(), :reductions)
      for _ <- 1..200, do: apply(Holt, function, [via(key), {:add, 1} | last])
      {:reductions, now} = Process.info(self(), :reductions)
      (now - before) / 200
    end
  end

  @doc "Returns this node's reductions and sent packets."
  def work do
    ports = for {_node, port} <- :erlang.system_info(:dist_ctrl), do: port
    counts = for port <- ports, {:ok, [send_cnt: n]} <- [:inet.getstat(port, [:send_cnt])], do: n
    [elem(:erlang.statistics(:reductions), 0), Enum.sum(counts)]
  end

  @doc """
  For `Lab.client/3`: a call for one operation in four, and otherwise a cast. All clients go on to
  new rooms each second. Returns the room too.
  """
  def add(number, op, ledger, how) do
    spec = spec({number, System.os_time(:second)}, ledger)
    {spec.id, add(how, rem(op, 4) == 0, spec, op, via(spec.id))}
  end

  defp add(:start, true, spec, op, _via), do: call(spec, op)
  defp add(:start, false, spec, op, _via), do: cast(spec, op)

  defp add(:find, is_call, spec, op, via) do
    with {:ok, _} <- find(spec),
         do: if(is_call, do: :holt.call(via, {:add, op}, 60_000), else: :holt.cast(via, {:add, op}))
  end
end
