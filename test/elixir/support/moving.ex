# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Moving do
  @moduledoc "Children that report to a book how they are stopped, and what they have handled."

  @doc "For `in_terminate`."
  def tell(book, key), do: send(book, {:moving, key, Holt.moving?()})

  def tell_and_exit(book, key, reason), do: tell(book, key) && exit(reason)

  @doc "Starts a plain process that traps no exits, with a server two levels below it."
  def start_owner(options) do
    :proc_lib.start_link(__MODULE__, :own, [options])
  end

  def own(options) do
    owner = self()
    spawn_link(fn -> send(owner, Lab.Worker.start_link(options)) && Process.sleep(:infinity) end)
    receive do: ({:ok, _} -> :proc_lib.init_ack({:ok, owner}))
    Process.sleep(:infinity)
  end

  def work_off(book, pid), do: send(book, {:worked_off, :holt_mailbox.work_off([pid])})

  @doc "Starts a receive loop that takes 50 ms for a job, and reads nothing else."
  def start_loop(book, key) do
    Task.start_link(fn -> Process.put(Lab, key) || loop(book, key) end)
  end

  def start_named_loop(book, key) do
    :proc_lib.start_link(__MODULE__, :named_loop, [book, key])
  end

  def named_loop(book, key) do
    {:ok, _} = Holt.Registry.register(Lab.Names, key, nil)
    Process.put(Lab, key)
    :proc_lib.init_ack({:ok, self()})
    loop(book, key)
  end

  defp loop(book, key) do
    receive do: ({:job, n} -> Process.sleep(50) && send(book, {:done, key, n}))
    loop(book, key)
  end

  @doc "For `in_init`: runs `{m, f, a}`, and reports how many starts of this node are under way."
  def counted(book, {m, f, a}) do
    counter = :persistent_term.get(__MODULE__)
    send(book, {:starts, node(), :atomics.add_get(counter, 1, 1)})
    apply(m, f, a)
    :atomics.sub(counter, 1, 1)
  end

  def send_all(pid, messages), do: Enum.each(messages, &send(pid, &1))
  def new_counter, do: :persistent_term.put(__MODULE__, :atomics.new(1, []))

  def on(node, {m, f, a}), do: node == node() and apply(m, f, a)
  def query(ms), do: apply(DBConnection, :run, [Lab.Pool, fn _ -> Process.sleep(ms) end])
end

defmodule Lab.Moving.Job do
  @moduledoc "Finishes in a step that lasts until its exit signal has arrived."
  use GenServer

  def start_link(book), do: GenServer.start_link(__MODULE__, book)

  @impl true
  def init(book) do
    Process.flag(:trap_exit, true)
    send(self(), :step)
    {:ok, book}
  end

  @impl true
  def handle_info(:step, book) do
    send(self(), :step)
    Process.sleep(200)
    {:messages, messages} = Process.info(self(), :messages)

    if List.keymember?(messages, :EXIT, 0),
      do: {:stop, {:shutdown, :done}, book},
      else: {:noreply, book}
  end

  @impl true
  def terminate(_reason, book), do: Lab.Moving.tell(book, :job)
end

defmodule Lab.Moving.Machine do
  @moduledoc """
  Postpones all casts on the node `closed_on`, and reports them to a `book` on any other.

  Options: `key`, `name`, and `opens_on_die` to handle them after `die` instead.
  """
  def start_link(options, module \\ __MODULE__) do
    case options[:name] do
      nil -> :gen_statem.start_link(module, Map.new(options), [])
      name -> :gen_statem.start_link(name, module, Map.new(options), [])
    end
  end

  def callback_mode, do: :handle_event_function

  def init(data) do
    Process.put(Lab, data.key)
    {:ok, if(node() == data.closed_on, do: :closed, else: :open), data}
  end

  def handle_event({:call, from}, {:holt, :begin_handoff}, _state, _data),
    do: {:keep_state_and_data, {:reply, from, {:resume, :cargo}}}

  def handle_event(:info, {:holt, :die}, _state, %{opens_on_die: true} = data),
    do: {:next_state, :open, data, {:state_timeout, 0, :stop}}

  def handle_event(:info, {:holt, :die}, _state, _data), do: {:stop, :shutdown}
  def handle_event(:state_timeout, :stop, _state, _data), do: {:stop, :shutdown}
  def handle_event(:cast, _cast, :closed, _data), do: {:keep_state_and_data, :postpone}

  def handle_event(:cast, cast, :open, data),
    do: send(data.book, {:done, data.key, cast}) && :keep_state_and_data
end

defmodule Lab.Moving.DiscreetMachine do
  @moduledoc "The same machine with a `format_status/1`. With `redacts`, that changes the casts."
  defdelegate callback_mode, to: Lab.Moving.Machine
  defdelegate init(data), to: Lab.Moving.Machine
  defdelegate handle_event(type, event, state, data), to: Lab.Moving.Machine

  def format_status(%{data: %{redacts: true}} = status),
    do: %{status | postponed: Enum.map(status.postponed, &with({:cast, 2} <- &1, do: {:cast, :x}))}

  def format_status(%{data: %{key: _}} = status), do: %{status | data: :hidden}
end

defmodule Lab.Moving.Leases do
  @moduledoc "A store of leases that never expire, in an agent on the node of its option `node`."
  def start, do: Agent.start(fn -> %{} end, name: __MODULE__)
  def init(%{node: node}, _context), do: {:ok, {__MODULE__, node}}

  def acquire(agent, key, _ms) do
    Agent.get_and_update(agent, fn leases ->
      case Map.get(leases, key, {:free, 0}) do
        {:free, token} -> {{:ok, token + 1, :none}, Map.put(leases, key, {:held, token + 1})}
        {:held, _token} -> {{:error, :held}, leases}
      end
    end)
  end

  def renew(agent, key, token, 0), do: Agent.update(agent, &Map.put(&1, key, {:free, token}))
  def renew(_agent, _key, _token, _ms), do: :ok

  @doc "Starts a singleton on this node, below a process that outlives the caller."
  def start_singleton(child, node) do
    options = %{child: child, store: {__MODULE__, %{node: node}}, store_check: false, poll_ms: 50}
    {:ok, holder} = Lab.Following.start(outlives: true)
    start = {:holt_singleton, :start_link, [Map.put(options, :settle_ms, 1)]}
    {:ok, root} = GenServer.call(holder, start, :infinity)
    root
  end
end

defmodule Lab.Moving.Connection do
  @moduledoc "A driver for DBConnection that connects to nothing."
  def connect(_options), do: {:ok, nil}
  def checkout(state), do: {:ok, state}
  def ping(state), do: {:ok, state}
  def handle_status(_options, state), do: {:idle, state}
  def disconnect(_error, _state), do: :ok
end
