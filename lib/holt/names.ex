# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Names do
  @moduledoc """
  The functions of `Holt` with the instance as their first argument.

      iex> {:ok, _} = Holt.Names.start_link(name: Doc.Names, settle_ms: 1)
      iex> {:ok, _} = Holt.Names.register_name(Doc.Names, :a, Agent, :start_link, [Map, :new, []])
      iex> Agent.get({:via, Holt.Names, {Doc.Names, :a}}, &map_size/1)
      0
  """

  import Kernel, except: [send: 2]

  @type instance :: atom()
  @type name :: :holt_names.name()
  @type group :: :holt_names.group()
  @type options :: :holt_names.options()
  @type started :: :holt_names.started()

  @doc """
  Starts an instance on this node and links it to the caller.

  Returns `{:ok, pid}`, or `{:error, {:already_started, pid}}` if the name is in use. An unknown or
  invalid option raises `ArgumentError`.

  ## Options

  It takes the options of `Holt.Registry.start_link/1` and `Holt.Supervisor.start_link/1`, except
  `:keys`, `:owner_only`, `:ids`, `:children`, `:restart_temporary_on_node_down` and
  `conflict_exit: :none`. Remote shells and upgrade scripts are added to `:node_deny`. It also
  takes:

    * `:restart` - the default restart type: `:temporary` (default), `:transient` or `:permanent`.
    * `:start_ms` - the time limit for a start function, or `:infinity`. Defaults to 30,000.
    * `:publish` - `:all` (default) or `:members`, as in `Holt.Group.start_link/1`.
  """
  @spec start_link(options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_names

  @doc "Returns the child specification of an instance."
  @spec child_spec(options()) :: Supervisor.child_spec()
  defdelegate child_spec(options), to: :holt_names

  @doc "Stops the instance on this node. Its processes move to other nodes."
  @spec stop(instance()) :: :ok
  defdelegate stop(instance), to: :holt_names

  @doc "See `Holt.register_name/4`."
  @spec register_name(instance(), name(), module(), atom(), [term()]) :: started()
  defdelegate register_name(instance, name, m, f, a), to: :holt_names

  @doc "See `Holt.register_name/5`."
  @spec register_name(instance(), name(), module(), atom(), [term()], timeout()) :: started()
  defdelegate register_name(instance, name, m, f, a, timeout), to: :holt_names

  @doc "See `Holt.register_name/2`."
  @spec register_name(instance(), name(), pid()) :: :yes | :no
  defdelegate register_name(instance, name, pid), to: :holt_names

  @doc "See `Holt.register/3`."
  @spec register(instance(), name(), {module(), atom(), [term()]}, options()) :: started()
  defdelegate register(instance, name, start, options), to: :holt_names

  @doc "See `Holt.register/4`."
  @spec register(instance(), name(), module(), atom(), [term()]) :: started()
  defdelegate register(instance, name, m, f, a), to: :holt_names

  @doc "See `Holt.whereis_or_register_name/4`."
  @spec whereis_or_register_name(instance(), name(), module(), atom(), [term()]) :: started()
  defdelegate whereis_or_register_name(instance, name, m, f, a), to: :holt_names

  @doc "See `Holt.whereis_or_register_name/5`."
  @spec whereis_or_register_name(instance(), name(), module(), atom(), [term()], timeout()) ::
          started()
  defdelegate whereis_or_register_name(instance, name, m, f, a, timeout), to: :holt_names

  @doc "See `Holt.unregister_name/1`."
  @spec unregister_name(instance(), name()) :: :ok | {:error, term()}
  defdelegate unregister_name(instance, name), to: :holt_names

  @doc "See `Holt.unregister_name/2`."
  @spec unregister_name(instance(), name(), options()) :: :ok | {:error, term()}
  defdelegate unregister_name(instance, name, options), to: :holt_names

  @doc "See `Holt.whereis_name/1`."
  @spec whereis_name(instance(), name()) :: pid() | :undefined
  defdelegate whereis_name(instance, name), to: :holt_names

  @doc "See `Holt.registered/0`."
  @spec registered(instance()) :: [{name(), pid()}]
  defdelegate registered(instance), to: :holt_names

  @doc "See `Holt.send/2`."
  @spec send(instance(), name(), term()) :: :ok
  defdelegate send(instance, name, message), to: :holt_names

  @doc "See `Holt.cast/2`."
  @spec cast(instance(), name(), term()) :: :ok
  defdelegate cast(instance, name, request), to: :holt_names

  @doc "See `Holt.call/2`."
  @spec call(instance(), name(), term()) :: term()
  defdelegate call(instance, name, request), to: :holt_names

  @doc "See `Holt.call/3`."
  @spec call(instance(), name(), term(), timeout()) :: term()
  defdelegate call(instance, name, request, timeout), to: :holt_names

  @doc "See `Holt.join/2`."
  @spec join(instance(), group(), pid()) :: :ok | {:error, term()}
  defdelegate join(instance, group, pid \\ self()), to: :holt_names

  @doc "See `Holt.leave/2`."
  @spec leave(instance(), group(), pid()) :: :ok | {:error, term()}
  defdelegate leave(instance, group, pid \\ self()), to: :holt_names

  @doc "See `Holt.members/1`."
  @spec members(instance(), group()) :: [pid()]
  defdelegate members(instance, group), to: :holt_names

  @doc "See `Holt.publish/2`."
  @spec publish(instance(), group(), term()) :: :ok
  defdelegate publish(instance, group, message), to: :holt_names

  @doc "See `Holt.multi_call/2`."
  @spec multi_call(instance(), group(), term()) :: [term()]
  defdelegate multi_call(instance, group, request), to: :holt_names

  @doc "See `Holt.multi_call/3`."
  @spec multi_call(instance(), group(), term(), timeout()) :: [term()]
  defdelegate multi_call(instance, group, request, timeout), to: :holt_names

  @doc "See `Holt.handoff/2`."
  @spec handoff(instance(), name(), term()) :: :ok | {:error, term()}
  defdelegate handoff(instance, name, state), to: :holt_names

  @doc "See `Holt.move/2`."
  @spec move(instance(), name(), node()) :: started()
  defdelegate move(instance, name, node), to: :holt_names

  @doc "See `Holt.rebalance/1`."
  @spec rebalance(instance(), :plan | :run) :: :holt_supervisor.rebalanced()
  defdelegate rebalance(instance, mode), to: :holt_names

  @doc "See `Holt.rebalance/2`."
  @spec rebalance(instance(), :plan | :run, options()) :: :holt_supervisor.rebalanced()
  defdelegate rebalance(instance, mode, options), to: :holt_names

  @doc "See `Holt.drain/0`."
  @spec drain(instance()) :: :ok
  defdelegate drain(instance), to: :holt_names

  @doc "See `Holt.supervisor/0`."
  @spec supervisor(instance()) :: atom()
  defdelegate supervisor(instance), to: :holt_names

  @doc false
  @spec register_name({instance(), name()}, pid()) :: :yes | :no
  defdelegate register_name(via, pid), to: :holt_names

  @doc false
  @spec unregister_name({instance(), name()}) :: :ok | {:error, term()}
  defdelegate unregister_name(via), to: :holt_names

  @doc false
  @spec whereis_name({instance(), name()}) :: pid() | :undefined
  defdelegate whereis_name(via), to: :holt_names

  @doc false
  @spec send({instance(), name()}, term()) :: :ok
  defdelegate send(via, message), to: :holt_names

  @doc false
  @spec holt_route({instance(), name()}) :: :holt_via.route()
  defdelegate holt_route(via), to: :holt_names
end
