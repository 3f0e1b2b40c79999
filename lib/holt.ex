# SPDX-License-Identifier: Apache-2.0
defmodule Holt do
  @moduledoc """
  Named processes that the cluster starts, moves and fails over.

      iex> {:ok, pid} = Holt.register_name({:doc, 7}, Agent, :start_link, [Map, :new, []])
      iex> Agent.get({:via, Holt, {:doc, 7}}, &map_size/1)
      0
      iex> :ok = Holt.join(:docs, pid)
      iex> Holt.members(:docs) == [pid]
      true
      iex> Holt.unregister_name({:doc, 7}, stop: true)
      :ok

  These functions use the default instance, which the application starts with `handoff: true` and
  `redistribution: :active`. `config :holt, default: options` changes its options, and
  `default: false` turns it off. `Holt.DynamicSupervisor.move/3` describes the handoff messages.

  ## An instance of your own

      defmodule MyApp.Processes do
        use Holt, handoff: true
      end

  Put `MyApp.Processes` into your supervision tree. It has the functions of this module, and
  `{:via, MyApp.Processes, name}` is a process name. It takes the options of
  `Holt.Names.start_link/1`: those given to `start_link/1` override
  `config :holt, MyApp.Processes, options`, which override those given to `use`. Its
  `:handoff_tag` defaults to the module.
  """

  import Kernel, except: [send: 2]

  @type name :: :holt_names.name()
  @type group :: :holt_names.group()
  @type options :: :holt_names.options()
  @type started :: :holt_names.started()

  @doc false
  @spec __using__(Macro.t()) :: Macro.t()
  defmacro __using__(options) do
    quote location: :keep do
      import Kernel, except: [send: 2]

      @doc "Returns the child specification of this instance."
      def child_spec(options \\ []) do
        %{id: __MODULE__, start: {__MODULE__, :start_link, [options]}, type: :supervisor}
      end

      @doc "Starts this instance on this node."
      def start_link(options \\ []) do
        [unquote(options), Application.get_env(:holt, __MODULE__, []), options]
        |> Enum.reduce(%{handoff_tag: __MODULE__}, &Enum.into/2)
        |> Map.put(:name, __MODULE__)
        |> Holt.Names.start_link()
      end

      unquote_splicing(delegates())

      @doc "Registers the calling process."
      def register_name(name), do: register_name(name, self())

      @doc "Adds the calling process to a group."
      def join(group), do: join(group, self())

      @doc "Removes the calling process from a group."
      def leave(group), do: leave(group, self())

      defoverridable child_spec: 1, start_link: 1, unregister_name: 1
    end
  end

  @spec delegates() :: [Macro.t()]
  defp delegates do
    for {function, arity} <- :holt.module_info(:exports), function != :module_info do
      arguments = Macro.generate_arguments(arity, __MODULE__)

      quote do
        @doc unquote("See `Holt.#{function}/#{arity}`.")
        def unquote(function)(unquote_splicing(arguments)) do
          :holt_names.unquote(function)(__MODULE__, unquote_splicing(arguments))
        end
      end
    end
  end

  @doc """
  Starts a process on the node that owns `name`, and registers it.

  The function returns `{:ok, pid}` or a pid, and may start the process under a local supervisor.
  It runs again on another node when the process moves or its node is lost. When this call
  returns, the name is visible on the caller's node and a second member has the start function.

  Errors: `{:already_registered, pid}`; `:no_node_available`, also below a quorum; `:not_running`
  if the name belongs to a process that stays down for ten seconds; `:start_timeout` after
  `:start_ms`; `{:invalid_return, value}`; or the function's own error.
  """
  @spec register_name(name(), module(), atom(), [term()]) :: started()
  defdelegate register_name(name, m, f, a), to: :holt

  @doc """
  Starts and registers a process, and exits with `{:timeout, _}` after `timeout`. The process may
  still start later.
  """
  @spec register_name(name(), module(), atom(), [term()], timeout()) :: started()
  defdelegate register_name(name, m, f, a, timeout), to: :holt

  @doc """
  Registers a running process. It is never moved or restarted.
  """
  @spec register_name(name(), pid()) :: :yes | :no
  defdelegate register_name(name, pid), to: :holt

  @doc """
  Starts and registers a process with the options `:restart`, `:shutdown` and `:timeout`.

  `:restart` and `:shutdown` are those of a child specification. A `:temporary` process loses its
  name when it exits. After the loss of its node, a process of any restart type starts elsewhere.
  """
  @spec register(name(), {module(), atom(), [term()]}, options()) :: started()
  defdelegate register(name, start, options), to: :holt

  @doc """
  Starts and registers a process: Distable's spelling of `register_name`.
  """
  @spec register(name(), module(), atom(), [term()]) :: started()
  defdelegate register(name, m, f, a), to: :holt

  @doc """
  Returns the process of a name, and starts it first if there is none.
  """
  @spec whereis_or_register_name(name(), module(), atom(), [term()]) :: started()
  defdelegate whereis_or_register_name(name, m, f, a), to: :holt

  @doc """
  Finds or starts a process, and exits with `{:timeout, _}` after `timeout`.
  """
  @spec whereis_or_register_name(name(), module(), atom(), [term()], timeout()) :: started()
  defdelegate whereis_or_register_name(name, m, f, a, timeout), to: :holt

  @doc """
  Removes a name. The process lives on; if holt started it, it leaves its groups and is no longer
  moved or restarted.
  """
  @spec unregister_name(name()) :: :ok | {:error, term()}
  defdelegate unregister_name(name), to: :holt

  @doc """
  Removes a name. With the option `:stop` set to `true`, a process that holt started is stopped.
  """
  @spec unregister_name(name(), options()) :: :ok | {:error, term()}
  defdelegate unregister_name(name, options), to: :holt

  @doc """
  Returns the process of a name from the local replica. There is none for a moment during a move.
  """
  @spec whereis_name(name()) :: pid() | :undefined
  defdelegate whereis_name(name), to: :holt

  @doc """
  Returns all names with their processes.
  """
  @spec registered() :: [{name(), pid()}]
  defdelegate registered(), to: :holt

  @doc """
  Sends a message. It is dropped if the name has no process at this moment.
  """
  @spec send(name(), term()) :: :ok
  defdelegate send(name, message), to: :holt

  @doc """
  Sends a cast. It is dropped if the name has no process at this moment.
  """
  @spec cast(name(), term()) :: :ok
  defdelegate cast(name, request), to: :holt

  @doc """
  Calls a process with a timeout of five seconds.
  """
  @spec call(name(), term()) :: term()
  defdelegate call(name, request), to: :holt

  @doc """
  Calls a process, and waits for it while it moves or restarts.

  The request is handled at most once, and never by a process that has handed over its state. The
  caller exits with `{:noproc, _}` for an unknown name, and otherwise as from any call: on a
  timeout, if the process exits without a reply, or if its node is lost.
  """
  @spec call(name(), term(), timeout()) :: term()
  defdelegate call(name, request, timeout), to: :holt

  @doc """
  Adds a process to a group. If holt started the process, the membership follows it through moves,
  restarts and failovers.
  """
  @spec join(group(), pid()) :: :ok | {:error, term()}
  defdelegate join(group, pid \\ self()), to: :holt

  @doc """
  Removes a process from a group.
  """
  @spec leave(group(), pid()) :: :ok | {:error, term()}
  defdelegate leave(group, pid \\ self()), to: :holt

  @doc """
  Returns the processes in a group.
  """
  @spec members(group()) :: [pid()]
  defdelegate members(group), to: :holt

  @doc """
  Sends a message to all processes in a group.
  """
  @spec publish(group(), term()) :: :ok
  defdelegate publish(group, message), to: :holt

  @doc """
  Calls all processes in a group with a timeout of five seconds.
  """
  @spec multi_call(group(), term()) :: [term()]
  defdelegate multi_call(group, request), to: :holt

  @doc """
  Calls all processes in a group at once. Returns the replies, without failures and `nil`.
  """
  @spec multi_call(group(), term(), timeout()) :: [term()]
  defdelegate multi_call(group, request, timeout), to: :holt

  @doc """
  Moves a process to another node, where its successor gets `state`. The process may call this
  itself, also while it terminates; then the call does not wait for the move.
  `state` replaces the process's own state, and so the effect of any call that it still handles.
  """
  @spec handoff(name(), term()) :: :ok | {:error, term()}
  defdelegate handoff(name, state), to: :holt

  @doc """
  Moves a process to a node and returns its successor. See `:holt_supervisor.move/3`.
  """
  @spec move(name(), node()) :: started()
  defdelegate move(name, node), to: :holt

  @doc """
  Plans or runs the moves that bring all processes to the nodes that own their names.
  """
  @spec rebalance(:plan | :run) :: :holt_supervisor.rebalanced()
  defdelegate rebalance(mode), to: :holt

  @doc """
  Rebalances with the options `:max_moves` and `:rate`. See `:holt_supervisor.rebalance/3`.
  """
  @spec rebalance(:plan | :run, options()) :: :holt_supervisor.rebalanced()
  defdelegate rebalance(mode, options), to: :holt

  @doc """
  Moves all processes off this node, if another node can take them, and takes no new ones. Call it
  before stopping a local supervisor that such processes run under.
  """
  @spec drain() :: :ok
  defdelegate drain(), to: :holt

  @doc """
  Returns the name of the supervisor whose children these processes are, with their names as ids.
  """
  @spec supervisor() :: atom()
  defdelegate supervisor(), to: :holt
end
