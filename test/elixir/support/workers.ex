# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Worker do
  @moduledoc """
  A server that knows the handoff messages. Its state counts how often each operation was applied.

  Options: `key`, `name`, `init_ms`, `terminate_ms`, `bytes` of ballast, `answer`
  (`{:deferred, ms}`, `:and_stop` or `{:after, ms}`), and `in_init` and `in_terminate`,
  each `{m, f, a}`.
  """
  use GenServer

  def start_link(options), do: start_link(__MODULE__, options)

  def start_link(module, options) do
    with {:error, {:already_started, _}} <-
           GenServer.start_link(module, options, Keyword.take(options, [:name])),
         do: :ignore
  end

  def start_after(ms, options), do: Process.sleep(ms) && start_link(options)

  @doc "Starts an unnamed supervisor with the worker below it."
  def start_tree_after(ms, options) do
    worker = %{id: 1, start: {GenServer, :start_link, [__MODULE__, options, options]}}
    Process.sleep(ms)
    with {:error, _} <- Supervisor.start_link([worker], strategy: :one_for_one), do: :ignore
  end

  @doc "Starts a supervisor of two named workers, which take their time to stop."
  def start_pair(key, more \\ []) do
    specs =
      for role <- [:back, :front] do
        options = [name: {:via, Holt.Registry, {Lab.Names, {role, key}}}, terminate_ms: 100]
        %{id: role, start: {__MODULE__, :start_link, [options ++ Keyword.get(more, role, [])]}}
      end

    Supervisor.start_link(specs, strategy: :one_for_all)
  end

  def start_local(options), do: start_local(__MODULE__, options)

  def start_local(module, options) do
    spec = %{id: module, start: {module, :start_link, [options]}, restart: :temporary}
    DynamicSupervisor.start_child(Lab.Local, spec)
  end

  @doc "Marks the calling process for `Lab.alive/0`, and returns a first state."
  def begin(options) do
    Process.put(Lab, options[:key])
    Process.sleep(Application.get_env(:lab, :init_ms, options[:init_ms] || 0))
    with {m, f, a} <- options[:in_init], do: apply(m, f, a)
    ballast = :binary.copy(<<7>>, options[:bytes] || 0)
    %{options: options, ops: %{}, ballast: ballast, open: true}
  end

  def add(state, op), do: %{state | ops: Map.update(state.ops, op, 1, &(&1 + 1))}
  def merge(_state, {%{unreadable: _}, _}), do: exit(:unreadable)
  def merge(state, {ops, _}), do: %{state | ops: Map.merge(ops, state.ops)}
  def export(state), do: {:resume, {state.ops, state.ballast}}

  @impl true
  def init(options) do
    Process.flag(:trap_exit, options[:terminate_ms] != nil or options[:in_terminate] != nil)
    {:ok, begin(options)}
  end

  @impl true
  def handle_call({:add, _}, _, %{open: false} = state), do: {:reply, :handed_over, state}
  def handle_call({:add, op}, _, state), do: {:reply, :ok, add(state, op)}
  def handle_call(:ops, _, state), do: {:reply, state.ops, state}
  def handle_call({:sleep, ms}, _, state), do: {:reply, Process.sleep(ms), state}
  def handle_call({:apply, m, f, a}, _, state), do: {:reply, apply(m, f, a), state}

  def handle_call({:defer, ms}, from, state) do
    Process.send_after(self(), {:reply, from, :ok}, ms)
    {:noreply, state}
  end

  def handle_call({:by_task, op}, from, state) do
    add = fn -> Process.sleep(100) && Holt.call(state.options[:key], {:add, op}, 60_000) end
    spawn(fn -> GenServer.reply(from, add.()) end)
    {:noreply, state}
  end

  def handle_call({:holt, :begin_handoff}, from, state) do
    closed = %{state | open: false}

    case state.options[:answer] do
      nil -> {:reply, export(state), closed}
      :and_stop -> {:stop, :normal, export(state), closed}
      {:after, ms} -> Process.sleep(ms) && {:reply, export(state), closed}
      {:deferred, ms} -> Process.send_after(self(), {:answer, from}, ms) && {:noreply, state}
    end
  end

  @impl true
  def handle_cast({:add, op}, state), do: {:noreply, add(state, op)}
  def handle_cast({:sleep, ms}, state), do: Process.sleep(ms) && {:noreply, state}
  def handle_cast({:holt, _end_or_resolve, other}, state), do: {:noreply, merge(state, other)}

  @impl true
  def handle_info({:holt, :die}, state), do: {:stop, :shutdown, state}
  def handle_info({:reply, to, reply}, state), do: GenServer.reply(to, reply) && {:noreply, state}

  def handle_info({:answer, to}, state),
    do: GenServer.reply(to, export(state)) && {:noreply, %{state | open: false}}

  @impl true
  def terminate(_reason, %{options: options}) do
    Process.sleep(options[:terminate_ms] || 0)
    with {m, f, a} <- options[:in_terminate], do: apply(m, f, a)
  end
end

defmodule Lab.Unaware do
  @moduledoc "The same server, which crashes on the handoff messages."
  use GenServer

  def start_link(options), do: Lab.Worker.start_link(__MODULE__, options)
  def start_local(options), do: Lab.Worker.start_local(__MODULE__, options)

  @impl true
  defdelegate init(options), to: Lab.Worker

  @impl true
  def handle_call(request, from, state) when request != {:holt, :begin_handoff},
    do: Lab.Worker.handle_call(request, from, state)

  @impl true
  defdelegate handle_cast(request, state), to: Lab.Worker
end

defmodule Lab.Loser do
  @moduledoc "The same server, which stops when it loses its name."
  use GenServer

  def stop_and_raise(_registry, _key, _older, {newer, _, _}),
    do: GenServer.stop(newer) && raise("log")

  @impl true
  defdelegate init(options), to: Lab.Worker

  @impl true
  def handle_info({:EXIT, _, reason}, state), do: {:stop, reason, state}

  @impl true
  defdelegate terminate(reason, state), to: Lab.Worker
end

defmodule Lab.Machine do
  @moduledoc "The same server as a `gen_statem`."
  @behaviour :gen_statem

  def start_link(options), do: start_link(__MODULE__, options)

  def start_link(module, options) do
    arguments = Keyword.get_values(options, :name) ++ [module, options, []]
    with {:error, {:already_started, _}} <- apply(:gen_statem, :start_link, arguments), do: :ignore
  end

  @impl true
  def callback_mode, do: :handle_event_function

  @impl true
  def init(options), do: {:ok, :on, Lab.Worker.begin(options)}

  @impl true
  def handle_event(type, event, :on, data) do
    result =
      case type do
        {:call, from} -> Lab.Worker.handle_call(event, from, data)
        :cast -> Lab.Worker.handle_cast(event, data)
        :info -> Lab.Worker.handle_info(event, data)
      end

    case result do
      {:noreply, next} -> {:keep_state, next}
      {:reply, reply, next} -> {:keep_state, next, {:reply, elem(type, 1), reply}}
      {:stop, reason, reply, _} -> {:stop_and_reply, reason, {:reply, elem(type, 1), reply}}
      {:stop, reason, _} -> {:stop, reason}
    end
  end
end

defmodule Lab.DeafMachine do
  @moduledoc "A `gen_statem` that ignores the handoff messages."
  @behaviour :gen_statem

  def start_link(options), do: Lab.Machine.start_link(__MODULE__, options)

  @impl true
  defdelegate callback_mode, to: Lab.Machine

  @impl true
  defdelegate init(options), to: Lab.Machine

  @impl true
  def handle_event(_type, {:holt, _}, :on, _data), do: :keep_state_and_data
  def handle_event(type, event, :on, data), do: Lab.Machine.handle_event(type, event, :on, data)
end

defmodule Lab.Plain do
  @moduledoc "Processes that cannot know the handoff messages."
  @behaviour :supervisor

  def agent(options) do
    named = Keyword.take(options, [:name])
    free(Agent.start_link(Lab.Worker, :begin, [options], named))
  end

  def task(options), do: Task.start_link(__MODULE__, :idle, [options])

  def supervisor(options),
    do: free(Supervisor.start_link(__MODULE__, options, Keyword.take(options, [:name])))

  def idle(options) do
    Lab.Worker.begin(options)
    with {:via, module, name} <- options[:name], do: :yes = module.register_name(name, self())
    Process.sleep(:infinity)
  end

  @doc "A job that ends by itself at a time of the system clock."
  def job(key, book, due_ms) do
    Process.sleep(max(0, due_ms - System.os_time(:millisecond)))
    send(book, {:done, key})
  end

  @impl true
  def init(options), do: Lab.Worker.begin(options) && {:ok, {%{}, []}}

  defp free(result), do: with({:error, {:already_started, _}} <- result, do: :ignore)
end

defmodule Lab.Own do
  @moduledoc "An instance with default options."
  use Holt
end
