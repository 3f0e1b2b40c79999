# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde do
  @moduledoc """
  Moves a live cluster from Horde to holt, and back.

    1. Deploy with both libraries, and with `Horde.` renamed to `Holt.FromHorde.`. Horde stays in
       charge.
    2. Run `Holt.FromHorde.switch(to: :holt)` on one node.
    3. Deploy without Horde, and with `Holt.FromHorde.` renamed to `Holt.`.

  The modules below this one are the *bridge*. They have the API of Horde 0.10, and work with Horde
  0.8.4 to 0.10. The [migration guide](docs/guides/migrate-from-horde.md) has the checks after each
  step, and the way back.

  The functions here raise `ArgumentError` on a node that runs no registry or supervisor of the
  bridge.
  """

  alias Holt.FromHorde.{Board, Instance, Plan, Record, Switch}

  @type side :: :horde | :holt

  @typedoc "What the bridge cannot carry, in which instance and on which node."
  @type cause :: {instance :: atom(), node(), {atom(), term()}}

  @typedoc "Why a switch has not begun."
  @type refusal :: {:without_bridge | :unreachable, [node()]} | {:unsupported, [cause()]}

  @typedoc "The result of `status/0`."
  @type status :: %{
          in_charge: side(),
          left: non_neg_integer(),
          cannot_start: [%{id: term(), supervisor: atom(), start: tuple(), reason: term()}],
          without_bridge: [node()],
          unreachable: [node()]
        }

  @doc """
  Puts one library in charge of all registries and supervisors, and waits until the other is empty.

  Names and metadata are copied, and each child restarts. `:ok` means that every child runs in that
  library, unless it has ended or you have terminated it. The progress is logged. You can repeat or
  reverse a switch at any time, from any node with the bridge.

  ## Options

    * `:to` - `:holt` or `:horde`. Required.
    * `:timeout` - how long to wait, in milliseconds, or `:infinity`. By default, the call waits
      until the switch has made no progress for a minute.
    * `:ignore` - nodes that are reported as unreachable, and that you know to be dead.

  ## Errors

  After the first three, nothing has changed.

    * `{:without_bridge, nodes}` - these nodes run only Horde or, for `to: :horde`, only holt.
    * `{:unreachable, nodes}` - these members do not answer.
    * `{:unsupported, causes}` - see the
      [causes](docs/guides/migrate-from-horde.md#if-the-switch-is-refused).
    * `{:unfinished, status}` - the wait has ended, and the nodes carry on. Or another call has
      reversed the switch.
  """
  @spec switch(to: side(), timeout: timeout(), ignore: [node()]) ::
          :ok | {:error, refusal() | {:unfinished, status()}}
  def switch(options) do
    if not Keyword.keyword?(options), do: invalid("the options", options, "a list like [to: :holt]")
    options = Keyword.validate!(options, [:to, :timeout, ignore: []])
    Enum.each(Enum.uniq([:to | Keyword.keys(options)]), &check(&1, options[&1]))
    require_bridge()

    with :ok <- Switch.begin(options[:to], :mirror, options[:ignore]) do
      Switch.await(options[:to], options[:timeout], options[:ignore])
    end
  end

  @doc """
  Asks all connected nodes, and returns the state of the migration.

    * `:in_charge` - `:horde` or `:holt`.
    * `:left` - the number of children and names that have yet to move to that side.
    * `:cannot_start` - the children that have stopped on one side and fail to start on the other,
      each with its `:id`, `:supervisor`, `:start` function and the `:reason`. They are retried
      until they start, or until you call `discard/1`.
    * `:without_bridge` - the nodes that run only Horde or only holt.
    * `:unreachable` - the connected nodes that have not reported, and so are missing from `:left`.
  """
  @spec status() :: status()
  def status do
    require_bridge()
    Switch.status()
  end

  @doc """
  Gives up a child that `status/0` lists under `:cannot_start`, so that the switch can finish.

  Returns `:ok`, or `{:error, :not_found}` if no such child has that id.
  """
  @spec discard(id :: term()) :: :ok | {:error, :not_found}
  def discard(id) do
    require_bridge()

    case Enum.find(Instance.all(:supervisor), &Plan.failed?(Record.get(&1, id))) do
      nil -> {:error, :not_found}
      instance -> Board.discard(instance, id)
    end
  end

  defp check(:to, side) when side in [:holt, :horde], do: :ok
  defp check(:to, other), do: invalid("the option :to", other, ":holt or :horde")
  defp check(:timeout, ms) when ms == :infinity or (is_integer(ms) and ms >= 0), do: :ok

  defp check(:timeout, other),
    do: invalid("the option :timeout", other, "milliseconds or :infinity")

  defp check(:ignore, nodes) do
    if not (is_list(nodes) and Enum.all?(nodes, &is_atom/1)) do
      invalid("the option :ignore", nodes, "a list of nodes")
    end
  end

  @spec invalid(String.t(), term(), String.t()) :: no_return()
  defp invalid(what, value, expected) do
    raise ArgumentError, "expected #{what} to be #{expected}, got: #{inspect(value)}"
  end

  defp require_bridge do
    if Instance.all() == [] do
      raise ArgumentError,
            "#{node()} runs no Holt.FromHorde.Registry or Holt.FromHorde.DynamicSupervisor. " <>
              "Call this on a node of your running application, for example with bin/my_app rpc"
    end
  end
end
