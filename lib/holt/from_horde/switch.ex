# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Switch do
  @moduledoc false
  # Changes the side in charge, and follows the movers' progress. The movers do the rest, so a
  # switch goes on without the node that began it.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, ChildMover, Instance, Plan, Record, Rules, Side, Survey}

  @compile {:no_warn_undefined, Horde.Registry}

  @poll_ms 250
  @log_ms 2_000
  # Horde may still be failing over the children of a lost node, so all must stay quiet for a while.
  @quiet_polls 5
  # Longer than Horde takes to replicate a write.
  @meta_ms 1_000
  @copy_ms 60_000
  @prepare_ms 30_000
  @stall_ms 60_000

  @doc "Puts a side in charge, unless that is refused. `meta` is as for `Rules.meta_changes/3`."
  @spec begin(FromHorde.side(), meta :: :mirror | :overwrite, ignored :: [node()]) ::
          :ok | {:error, FromHorde.refusal()}
  def begin(to, meta, ignored) do
    roles = Survey.roles([node() | Node.list()])
    nodes = Rules.having(roles, [:bridge])
    former = Board.latest(Map.values(Survey.ask(nodes, {Board, :choice, []})))

    if Board.side(former) == to do
      with :ok <- Rules.permit(to, roles, %{unreachable: [], unsupported: []}, ignored),
           do: announce(nodes, former)
    else
      with :ok <- Rules.permit(to, roles, Survey.findings(to, nodes), ignored),
           :ok <- copy_meta(nodes, to, meta),
           :ok <- prepare(nodes, to) do
        announce(nodes, Board.next(former, to))
      end
    end
  end

  defp prepare(nodes, to) do
    answers = Survey.ask(nodes, {ChildMover, :prepare, [to]}, @prepare_ms)
    failed = Enum.reject(nodes, &answers[&1])
    if failed == [], do: :ok, else: {:error, {:unreachable, failed}}
  end

  defp announce(nodes, choice) do
    _ = Survey.ask(nodes, {Board, :adopt, [choice]})
    :ok
  end

  # One node copies each registry, and not every node need have them all.
  defp copy_meta(nodes, to, mode) do
    owners =
      for {node, registries} <- Survey.ask(nodes, {Instance, :registries, []}),
          registry <- registries,
          into: %{},
          do: {registry, node}

    failed =
      for {registry, node} <- owners,
          Survey.ask([node], {__MODULE__, :copy_registry_meta, [registry, to, mode]}, @copy_ms) ==
            %{},
          uniq: true,
          do: node

    if failed == [], do: :ok, else: {:error, {:unreachable, failed}}
  end

  # The bridge writes to both sides, so only nodes without it cause lasting differences. One that
  # passes is a write that Horde has yet to replicate, and copying it could undo that write.
  @spec copy_registry_meta(atom(), FromHorde.side(), atom()) :: :ok
  def copy_registry_meta(registry, to, mode) do
    first = meta_changes(registry, to, mode)
    if first != [], do: Process.sleep(@meta_ms)
    module = Side.module(to, :registry)

    Enum.each(first -- first -- meta_changes(registry, to, mode), fn
      {:put, key, value} -> module.put_meta(registry, key, value)
      {:delete, key} -> module.delete_meta(registry, key)
    end)
  end

  defp meta_changes(registry, to, mode) do
    Rules.meta_changes(Side.meta(Side.other(to), registry), Side.meta(to, registry), mode)
  end

  @spec status() :: FromHorde.status()
  def status do
    roles = Survey.roles([node() | Node.list()])
    nodes = Rules.having(roles, [:bridge])
    answers = Survey.ask(nodes, {Survey, :progress, []})
    reports = Map.values(answers)
    choice = Board.latest([Board.choice() | Enum.map(reports, & &1.choice)])
    # A node that has yet to learn the choice has counted the wrong side.
    behind = for {node, report} <- answers, report.choice != choice, do: node
    left = Enum.sum(for report <- reports, report.choice == choice, do: report.left)
    # The switch has not finished until Horde has its restart limit back.
    closing = if Enum.any?(reports, & &1[:recording?]), do: 1, else: 0

    %{
      in_charge: Board.side(choice),
      left: max(left, closing),
      cannot_start: reports |> Enum.flat_map(& &1.stuck) |> Enum.uniq_by(& &1.id),
      without_bridge: Rules.having(roles, [:horde, :holt]),
      unreachable:
        Enum.sort(Rules.having(roles, [:silent]) ++ (nodes -- Map.keys(answers)) ++ behind)
    }
  end

  @doc "Waits until nothing is left on the other side. Without a timeout, it gives up in a stall."
  @spec await(FromHorde.side(), timeout() | nil, ignored :: [node()]) ::
          :ok | {:error, {:unfinished, FromHorde.status()}}
  def await(to, timeout, ignored) do
    now = System.monotonic_time(:millisecond)
    deadline = if timeout == :infinity, do: :infinity, else: now + (timeout || @stall_ms)
    wait = %{to: to, ignored: ignored, timeout: timeout, deadline: deadline}
    poll(Map.merge(wait, %{least_left: :infinity, log_at: now, quiet: 0}))
  end

  defp poll(%{to: to} = wait) do
    began = System.monotonic_time(:millisecond)
    status = status()
    now = System.monotonic_time(:millisecond)
    done? = status.left == 0 and status.unreachable -- wait.ignored == []
    wait = %{extend(wait, status, now) | quiet: if(done?, do: wait.quiet + 1, else: 0)}

    cond do
      status.in_charge != to ->
        {:error, {:unfinished, status}}

      wait.quiet >= @quiet_polls ->
        log(:notice, "the switch to #{to} has finished")

      not done? and now >= wait.deadline ->
        {:error, {:unfinished, status}}

      true ->
        Process.sleep(if done?, do: @poll_ms, else: pause_ms(wait, began, now))
        poll(if now >= wait.log_at and not done?, do: log_progress(wait, status, now), else: wait)
    end
  end

  @doc "Moves the deadline of a wait without a timeout, if less is left than ever. It is pure."
  @spec extend(wait, FromHorde.status(), now :: integer()) :: wait when wait: map()
  def extend(%{timeout: nil, least_left: least} = wait, %{left: left} = status, now)
      when left < least do
    # A node that has not answered is missing from `left`.
    if status.unreachable -- wait.ignored == [],
      do: %{wait | least_left: left, deadline: now + @stall_ms},
      else: wait
  end

  def extend(wait, _status, _now), do: wait

  defp pause_ms(%{deadline: :infinity}, began, now), do: Plan.pause_ms(began, now, @poll_ms)
  defp pause_ms(wait, began, now), do: min(Plan.pause_ms(began, now, @poll_ms), wait.deadline - now)

  defp log_progress(wait, status, now) do
    log(
      :notice,
      "switching to #{wait.to}: #{status.left} children and names left, " <>
        "#{length(status.cannot_start)} children cannot start"
    )

    %{wait | log_at: now + @log_ms}
  end

  @doc "Names a child for the log. Its start arguments may hold secrets."
  @spec describe(Record.entry()) :: String.t()
  def describe(%{spec: %{start: {module, function, arguments}}} = entry) do
    name = if entry.names == [], do: entry.pid, else: elem(hd(entry.names), 1)
    "#{inspect(name, limit: 10)} (#{Exception.format_mfa(module, function, length(arguments))})"
  end

  @spec log(:logger.level(), String.t()) :: :ok
  def log(level, text), do: :logger.log(level, ~c"holt: ~ts", [text], %{domain: [:holt]})
end
