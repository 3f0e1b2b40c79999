# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard.Page do
  @moduledoc false
  # The state of an open dashboard page. Each read and each repair is a job in a process of its
  # own, so the page never waits, and keeps its last data while a node is slow.

  alias Holt.LiveDashboard.Id

  @stuck_max 100
  # The most alarms, tasks and receivers of an entity, and the most senders on each node.
  @lookup_max 20
  @busiest_max 10
  # The jobs have shorter limits of their own. This one is for a selected node that hangs.
  @job_ms 20_000
  # To measure a million entities takes a while, so that gets at most a tenth of the time.
  @rest_factor 9

  @notice_ms 10_000
  @notices_max 3

  defstruct [
    :node,
    :may_repair?,
    :measure_at,
    :view,
    :failure,
    notices: [],
    results: %{},
    read_at: %{},
    jobs: %{}
  ]

  @type action :: :retry | :discard
  @type job :: :status | :stuck | :busiest | :entity | :stored | {action(), row :: String.t()}
  @type result :: {:ok, term()} | {:error, term()}
  @type notice :: {action(), :holt_entity.stuck() | nil, result()}
  @type view :: {:failure, row :: String.t()} | {:entity, type :: String.t(), id :: String.t()}
  @type failure ::
          {:stuck, :holt_entity.stuck()}
          | {:down, :holt_cluster.instance_status(), :holt_cluster.down()}
  @type t :: %__MODULE__{
          node: node(),
          may_repair?: boolean(),
          view: view() | nil,
          failure: failure() | nil,
          notices: [{notice(), until_ms :: integer()}],
          measure_at: integer(),
          results: %{job() => result()},
          read_at: %{job() => DateTime.t()},
          jobs: %{job() => {reference(), started_ms :: integer()}}
        }

  @spec new(node(), boolean()) :: t()
  def new(node, may_repair?),
    do: %__MODULE__{node: node, may_repair?: may_repair? == true, measure_at: now()}

  @spec stuck_max() :: pos_integer()
  def stuck_max, do: @stuck_max

  @spec refresh(t()) :: t()
  def refresh(page) do
    notices = Enum.filter(page.notices, fn {_notice, until_ms} -> until_ms > now() end)
    start(%{page | notices: notices}, :status, fn -> call(page, :holt_cluster, :status, []) end)
  end

  @doc "Returns what the browser calls a stuck cast, which then need not send a term back."
  @spec row(:holt_entity.stuck()) :: String.t()
  def row(%{ref: ref}), do: digest(ref)

  @spec row(:holt_cluster.instance_status(), :holt_cluster.down()) :: String.t()
  def row(instance, child), do: digest({instance.name, child.id})

  @spec digest(term()) :: String.t()
  defp digest(term),
    do: "holt-" <> Base.encode16(:erlang.md5(:erlang.term_to_binary(term, [:deterministic])))

  @doc "Opens the view that the query of the page's address names, or closes it."
  @spec handle_params(t(), map()) :: t()
  def handle_params(page, params) do
    # A read that is under way is of the entity from before.
    jobs = Map.drop(page.jobs, [:entity, :stored])
    results = Map.drop(page.results, [:entity, :stored])
    page = %{page | view: view(params), failure: nil, jobs: jobs, results: results}
    page |> keep_failure() |> look_up()
  end

  @spec view(map()) :: view() | nil
  defp view(%{"failure" => row}) when is_binary(row), do: {:failure, row}

  defp view(%{"type" => type, "id" => id}) when is_binary(type) and is_binary(id),
    do: {:entity, type, id}

  defp view(_params), do: nil

  @doc "Returns the failure that is open, if the last read has listed it."
  @spec failure(t()) :: failure() | nil
  def failure(%{view: {:failure, id}, results: %{status: {:ok, status}}} = page) do
    stuck = for {_type, stuck} <- stuck(page), row(stuck) == id, do: {:stuck, stuck}

    down =
      for instance <- status.instances,
          child <- instance.down,
          row(instance, child) == id,
          do: {:down, instance, child}

    List.first(stuck ++ down)
  end

  def failure(_page), do: nil

  # A child in a crash loop is up at times, and its stack trace must not vanish while it is read.
  @spec keep_failure(t()) :: t()
  defp keep_failure(page), do: %{page | failure: failure(page) || page.failure}

  @spec types(t()) :: [module()]
  def types(%{results: %{status: {:ok, status}}}),
    do: for(%{kind: :entity, name: type} <- status.instances, do: type)

  def types(_page), do: []

  @doc "Returns the entity that is being looked up."
  @spec entity(t()) :: {:ok, {module(), term()}} | {:error, String.t()}
  def entity(%{view: {:entity, name, text}} = page) do
    case Enum.find(types(page), &(inspect(&1) == name)) do
      nil -> {:error, "#{page.node} has no entity type #{inspect(name)}. Select another node."}
      type -> with {:ok, id} <- Id.parse(text), do: {:ok, {type, id}}
    end
  end

  @spec look_up(t()) :: t()
  defp look_up(%{view: {:entity, _, _}, results: %{status: {:ok, status}}} = page) do
    case entity(page) do
      {:ok, entity} ->
        arguments = [for(%{state: :up, node: node} <- status.nodes, do: node), entity, @lookup_max]

        page
        |> start(:entity, fn -> call(page, :holt_dashboard, :entity, arguments) end)
        |> start(:stored, fn -> call(page, :holt_dashboard, :stored, arguments) end)

      {:error, _message} ->
        page
    end
  end

  defp look_up(page), do: page

  @spec handle_event(t(), String.t(), map()) :: t()
  def handle_event(%{may_repair?: true} = page, "retry", %{"row" => row}),
    do: repair(page, :retry, :retry_cast, row)

  def handle_event(%{may_repair?: true} = page, "discard", %{"row" => row}),
    do: repair(page, :discard, :discard_cast, row)

  def handle_event(page, _event, _params), do: page

  @spec repair(t(), action(), atom(), term()) :: t()
  defp repair(page, action, function, row) do
    case Enum.find(stuck(page), fn {_type, stuck} -> row(stuck) == row end) do
      {type, %{ref: ref} = stuck} ->
        run = fn -> {action, stuck, call(page, :holt_entity, function, [type, ref])} end
        start(page, {action, row}, run)

      nil ->
        notify(page, {action, nil, {:ok, {:error, :not_found}}})
    end
  end

  @spec notify(t(), notice()) :: t()
  defp notify(page, notice),
    do: %{page | notices: Enum.take([{notice, now() + @notice_ms} | page.notices], @notices_max)}

  @spec stuck(t()) :: [{module(), :holt_entity.stuck()}]
  defp stuck(%{results: %{stuck: {:ok, {stuck, _missing}}}}), do: stuck
  defp stuck(_page), do: []

  @spec handle_info(t(), term()) :: t()
  def handle_info(page, {:DOWN, monitor, :process, _pid, exit}) do
    case {Enum.find(page.jobs, &match?({_job, {^monitor, _}}, &1)), exit} do
      {nil, _} ->
        page

      {{job, {_, started}}, {:finished, result}} ->
        finish(%{page | jobs: Map.delete(page.jobs, job)}, job, result, now() - started)

      {{job, _}, _killed} ->
        %{page | jobs: Map.delete(page.jobs, job)}
    end
  end

  def handle_info(page, _other), do: page

  @spec finish(t(), job(), term(), elapsed_ms :: non_neg_integer()) :: t()
  defp finish(page, :status, {:ok, _} = result, _ms),
    do: page |> put(:status, result) |> read_stuck() |> measure() |> look_up()

  defp finish(page, :busiest, result, ms),
    do: put(%{page | measure_at: now() + @rest_factor * ms}, :busiest, result)

  # A read that began before the repair would bring the row back.
  defp finish(page, {_action, _row}, notice, _ms),
    do: %{page | jobs: Map.delete(page.jobs, :stuck)} |> notify(notice) |> read_stuck()

  defp finish(page, job, result, _ms), do: put(page, job, result)

  @spec put(t(), job(), result()) :: t()
  defp put(page, job, result) do
    read_at = Map.put(page.read_at, job, DateTime.utc_now())
    keep_failure(%{page | results: Map.put(page.results, job, result), read_at: read_at})
  end

  @spec read_stuck(t()) :: t()
  defp read_stuck(page), do: ask_members(page, :stuck, @stuck_max)

  @spec measure(t()) :: t()
  defp measure(page),
    do: if(now() >= page.measure_at, do: ask_members(page, :busiest, @busiest_max), else: page)

  # Only the nodes that have just answered are asked, so one that hangs delays the page once.
  @spec ask_members(t(), :stuck | :busiest, pos_integer()) :: t()
  defp ask_members(%{results: %{status: {:ok, status}}} = page, job, limit) do
    members =
      for %{kind: :entity} = type <- status.instances,
          %{state: :up, node: node} <- type.members,
          do: {type.name, node}

    start(page, job, fn -> call(page, :holt_dashboard, job, [members, limit]) end)
  end

  defp ask_members(page, _job, _limit), do: page

  @spec start(t(), job(), (() -> term())) :: t()
  defp start(page, job, _run) when is_map_key(page.jobs, job), do: page

  defp start(page, job, run) do
    {_pid, monitor} = spawn_monitor(fn -> exit({:finished, run.()}) end)
    %{page | jobs: Map.put(page.jobs, job, {monitor, now()})}
  end

  @spec call(t(), module(), atom(), [term()]) :: result()
  defp call(page, module, function, arguments) do
    {:ok, :erpc.call(page.node, module, function, arguments, @job_ms)}
  catch
    :error, {:erpc, reason} -> {:error, reason}
    :error, {:exception, reason, _stack} -> {:error, reason}
    :exit, {:exception, {reason, {_module, _function, _arguments}}} -> {:error, reason}
    _class, reason -> {:error, reason}
  end

  @spec now() :: integer()
  defp now, do: System.monotonic_time(:millisecond)
end
