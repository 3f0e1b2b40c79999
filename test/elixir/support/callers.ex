# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Callers do
  @moduledoc """
  Callers that use the supervisor throughout an event of the combination test. They run on a node,
  and collect complaints about answers that break a guarantee.
  """
  alias Lab.Population

  # So many brief children run at a time.
  @brief 4

  def start(plan) do
    [
      spawn(fn -> loop(20, nil, &find_or_start(&1, plan), fn _ -> [] end) end),
      spawn(fn -> loop(40, {1, []}, &replace(&1, plan), &terminate_all(&1, plan)) end),
      spawn(fn -> loop(100, nil, &{&1, list(plan)}, fn _ -> [] end) end)
    ]
  end

  @doc "Stops the callers, which terminate their brief children, and returns the complaints."
  def stop(callers) do
    Enum.each(callers, &send(&1, {:stop, self()}))

    Enum.flat_map(callers, fn caller ->
      receive do
        {^caller, notes} -> notes |> Enum.flat_map(&settle/1) |> Enum.take(3)
      after
        45_000 -> [{:no_answer, Process.info(caller, :current_stacktrace)}]
      end
    end)
  end

  # By now the cluster is whole again.
  defp settle({:uncertain, key, plan}) do
    attempt(:stop, [key, plan])
    []
  end

  defp settle(complaint), do: [complaint]

  defp loop(pause, state, step, finish, complaints \\ []) do
    {state, new} = step.(state)

    receive do
      {:stop, to} -> send(to, {self(), complaints ++ new ++ finish.(state)})
    after
      pause -> loop(pause, state, step, finish, complaints ++ new)
    end
  end

  # A task takes its name only after its start has returned, so nothing can keep it unique.
  defp find_or_start(state, %{worker: :task, instance: Lab.Dynamic}), do: {state, []}

  # One child is started without a lookup. All of them exist, so every start has to be refused.
  defp find_or_start(state, plan) do
    missing = for {key, pid} <- Population.find(plan, Population.keys(plan)), !is_pid(pid), do: key

    complaints =
      for key <- [Enum.random(Population.keys(plan)) | missing],
          answer = attempt(:start, [key, plan]),
          Population.graceful?(plan) and not refusal?(answer, key, plan),
          do: {:find_or_start, key, answer}

    {state, complaints}
  end

  defp refusal?(:ignore, _key, _plan), do: true
  defp refusal?({:error, {:already_started, _}}, _key, _plan), do: true
  defp refusal?({:error, {:already_registered, _}}, _key, _plan), do: true

  # Only a child that has crashed, or has failed to start on a broken node, may be down.
  defp refusal?({:error, _}, key, plan),
    do: plan.event == :broken_node or key not in Population.calm_keys(plan)

  defp refusal?(_answer, _key, _plan), do: false

  # Starts a brief child, and terminates the oldest one by the pid that it started with.
  defp replace({n, children}, plan) do
    key = {plan.seed, {:brief, n}}
    answer = attempt(:start, [key, plan])
    {kept, oldest} = Enum.split([{key, answer} | children], @brief)
    {{n + 1, kept}, terminate_all({n, oldest}, plan)}
  end

  defp terminate_all({_n, children}, plan), do: Enum.flat_map(children, &terminate(&1, plan))

  defp terminate({key, {:ok, pid}}, plan) do
    case attempt(:stop, [key, pid, plan]) do
      :ok -> []
      answer -> failed(:terminate, key, answer, plan)
    end
  end

  defp terminate({_key, {:error, {:shutdown, :broken}}}, %{event: :broken_node}), do: []
  defp terminate({key, answer}, plan), do: failed(:start, key, answer, plan)

  # A request to a node that fails is uncertain, so the child may run with another pid.
  defp failed(request, key, answer, plan) do
    if Population.graceful?(plan), do: [{request, key, answer}], else: [{:uncertain, key, plan}]
  end

  defp list(plan) do
    least = length(Population.all_keys(plan))

    case attempt(:listed, [plan]) do
      count when is_integer(count) and count >= least -> []
      answer -> [{:list, plan.seed, answer, least: least}]
    end
  end

  defp attempt(function, arguments) do
    apply(Population, function, arguments)
  catch
    kind, reason -> {kind, reason, :raised}
  end
end
