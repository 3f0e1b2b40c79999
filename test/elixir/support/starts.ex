# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Starts do
  @moduledoc "What workers do in `init`, and a strategy, for the tests of starts."

  @doc "For `in_init`: returns `:ignore` as often as the node's setting `:ignores` says."
  def ignore do
    counter = :"ignored #{inspect(Process.get(Lab))}"
    count = Application.get_env(:lab, counter, 0)
    Application.put_env(:lab, counter, count + 1)
    if count < Application.get_env(:lab, :ignores, 0), do: throw(:ignore)
  end

  @doc "For `in_init`: calls the worker of its kind that has a tenth of its number."
  def call_parent do
    {kind, number} = Process.get(Lab)
    number < 10 or Lab.Kinds.call({kind, div(number, 10)}, :ops, 5000)
  end

  @doc "For `in_init`: notes the worker in the node's `:book`, if it has one."
  def note do
    if book = Application.get_env(:lab, :book), do: send(book, Process.get(Lab))
  end

  def has_quorum?(_members), do: true

  @doc "Chooses among the members that are not in the node's setting `:excluded`."
  def choose_node(spec, members) do
    excluded = Application.get_env(:lab, :excluded, [])
    allowed = Enum.reject(members, fn %{name: {_, node}} -> node in excluded end)
    Holt.UniformDistribution.choose_node(spec, allowed)
  end

  @doc "For `in_init`: takes a second name, and then hangs if it runs on this node."
  def claim_and_hang(node) do
    Lab.claim({:claimed, Process.get(Lab)})
    if node() == node, do: Process.sleep(:infinity)
  end
end
