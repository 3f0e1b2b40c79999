# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Survey do
  @moduledoc false
  # Asks the connected nodes what they run, and what stands against a switch.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, ChildMover, Instance, NameMover, Record, Rules, Side}

  @compile {:no_warn_undefined, Horde.Cluster}

  @ask_ms 5_000
  @epmd_ms 1_000
  # With `members: :auto`, Horde forgets a lost node at once, and holt after a day. A node that
  # crashed hours ago must not keep the bridge from rescuing a deploy.
  @absent_ms 300_000
  # holt's default limits.
  @key_bytes_max 8_192
  @value_bytes_max 1_048_576

  @doc "Calls a function on the nodes in parallel, and returns the results of those that answer."
  @spec ask([node()], {module(), atom(), [term()]}, timeout()) :: %{node() => term()}
  def ask(nodes, {module, function, arguments}, timeout \\ @ask_ms) do
    answers = :erpc.multicall(nodes, module, function, arguments, timeout)
    for {node, {:ok, answer}} <- Enum.zip(nodes, answers), into: %{}, do: {node, answer}
  end

  @doc "Returns the role of each node. A node with only Horde has none of holt's code to ask."
  @spec roles([node()], timeout()) :: %{node() => Rules.role()}
  def roles(nodes, timeout \\ @ask_ms) do
    signs = for instance <- Instance.all(), do: Side.signs(instance.name)
    answers = ask(nodes, {:erlang, :registered, []}, timeout)

    Map.new(nodes, fn node ->
      case answers do
        %{^node => registered} -> {node, Rules.role(registered, signs)}
        %{} -> {node, :silent}
      end
    end)
  end

  @doc """
  Returns this node's choice, what it has yet to move, its children that cannot start, and whether
  it still keeps a record.
  """
  @spec progress() ::
          %{choice: Board.choice(), left: non_neg_integer(), stuck: [map()], recording?: boolean()}
  def progress do
    choice = Board.choice()
    to = Board.side(choice)
    names = for registry <- Instance.all(:registry), do: length(NameMover.left(registry, to))
    reports = Enum.map(Instance.all(:supervisor), &ChildMover.progress(&1, choice))
    {children, stuck, recording} = :lists.unzip3(reports)
    left = Enum.sum(names ++ children)
    %{choice: choice, left: left, stuck: Enum.concat(stuck), recording?: Enum.any?(recording)}
  end

  @doc "Collects the findings of the nodes with the bridge."
  @spec findings(FromHorde.side(), [node()]) :: Rules.findings()
  def findings(to, nodes) do
    answers = ask(nodes, {__MODULE__, :local_findings, [to]}, 3 * @ask_ms)
    found = Map.values(answers)

    %{
      unreachable: (nodes -- Map.keys(answers)) ++ Enum.flat_map(found, & &1.unreachable),
      unsupported: Enum.flat_map(found, & &1.unsupported)
    }
  end

  @spec local_findings(FromHorde.side()) :: Rules.findings()
  def local_findings(to) do
    instances = for instance <- Instance.all(), do: {instance, Horde.Cluster.members(instance.name)}
    listed = for {_, members} <- instances, {_, node} <- members, do: node
    lost = Enum.uniq(Enum.flat_map(Instance.all(), &recently_lost/1))
    missing = (Enum.uniq(listed) -- [node() | Node.list()]) ++ Enum.reject(lost, &exited?/1)

    causes =
      for {instance, members} <- instances,
          cause <- causes(instance, members, to),
          do: {instance.name, node(), cause}

    %{unreachable: missing, unsupported: causes}
  end

  defp recently_lost(instance) do
    for %{member: {_, node}, absent_ms: ms} <- Holt.Cluster.members(instance.board, :all),
        ms < @absent_ms and node not in [node() | Node.list()],
        do: node
  end

  # Only its host can tell a node that has exited from one behind a netsplit.
  defp exited?(node) do
    [name, host] = node |> Atom.to_charlist() |> :string.split(~c"@")

    case ask([node()], {:net_adm, :names, [host]}, @epmd_ms)[node()] do
      {:ok, names} -> not List.keymember?(names, name, 0)
      _no_answer -> false
    end
  end

  defp causes(instance, members, to) do
    strangers = Board.peers(instance) -- Enum.map(members, &elem(&1, 1))
    renamed = Enum.reject(members, &(elem(&1, 0) == instance.name))
    # This also refuses a switch that is called on one of those nodes.
    older = if instance.kind == :supervisor, do: older_nodes(instance), else: []

    cond do
      older != [] -> [{:older_holt, older}]
      not Side.known_layout?(instance) -> [{:unknown_layout, horde_version()}]
      renamed != [] -> [{:members_with_other_names, renamed}]
      strangers != [] -> [{:not_members_in_horde, strangers}]
      to == :holt -> Enum.take(unfit(instance), 10)
      true -> []
    end
  end

  # A node that is starting has the board a moment before the record.
  defp older_nodes(instance) do
    answers = ask(Board.peers(instance) -- Record.nodes(instance), {:code, :which, [Record]})
    for {node, :non_existing} <- answers, do: node
  end

  defp unfit(%{kind: :registry, name: registry}) do
    names = for {key, _, value} <- Side.names(:horde, registry, node()), do: {key, value}

    for {key, value} <- names ++ Map.to_list(Side.meta(:horde, registry)),
        not (key?(registry, key) and :erlang.external_size(value) <= @value_bytes_max),
        do: {:entry_refused, key}
  end

  defp unfit(%{kind: :supervisor, flags: flags} = instance) do
    too_large =
      for child <- Side.children(:horde, instance),
          child.node == node() and child.process != :dead,
          :erlang.external_size(child.spec) > @value_bytes_max,
          do: {:spec_too_large, child.pid}

    # holt would apply them, and the children would not start.
    ignored =
      for {option, default} <- [extra_arguments: [], max_children: :infinity],
          flags[option] != default and ignores_options?(),
          do: {:ignored_by_horde, option}

    ignored ++ too_large
  end

  defp key?(registry, key) do
    :erlang.external_size(key) <= @key_bytes_max and
      Side.attempt(false, fn -> is_list(Holt.Registry.lookup(registry, key)) end)
  end

  defp ignores_options? do
    case Version.parse(horde_version()) do
      {:ok, version} -> Version.compare(version, "0.9.1") == :lt
      :error -> false
    end
  end

  defp horde_version do
    _ = Application.load(:horde)
    to_string(Application.spec(:horde, :vsn))
  end
end
