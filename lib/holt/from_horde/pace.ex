# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Pace do
  @moduledoc false
  # Limits the moves to what Horde can replicate.
  #
  # Each DeltaCrdt begins a sync with each peer three times a second, even if the last one has not
  # ended, and a sync costs more the more the two differ. A replica that falls behind therefore gets
  # ever more work. So the number of moves per round rises while all of Horde's mailboxes are short,
  # and drops to one when any is not.

  alias Holt.FromHorde.{Board, Instance, Side, Survey}

  @ask_ms 1_000
  # Names are cheaper than children, whose round is a mover's tick.
  @round_ms 50
  # A replica that keeps up has a message or two from each peer.
  @messages_per_node 3
  @step 8
  @moves_max 96

  @doc "Returns the number of moves for the next round, given that of the last one."
  @spec budget(Instance.t(), last :: non_neg_integer()) :: pos_integer()
  def budget(instance, last) do
    nodes = [node() | Board.peers(instance)]
    answers = Survey.ask(nodes, {Side, :backlog, []}, @ask_ms)
    next(last, Enum.map(nodes, &Map.get(answers, &1, :silent)))
  end

  @doc "Applies a function that writes to Horde to each item, in rounds."
  @spec each(Instance.t(), [item], (item -> term()), last :: non_neg_integer()) :: :ok
        when item: term()
  def each(instance, items, fun, last \\ 0)
  def each(_instance, [], _fun, _last), do: :ok

  def each(instance, items, fun, last) do
    budget = budget(instance, last)
    {round, rest} = Enum.split(items, budget)
    Enum.each(round, fun)
    if rest != [], do: Process.sleep(@round_ms)
    each(instance, rest, fun, budget)
  end

  @doc "Returns the budget that follows from the longest mailbox of each node. It is pure."
  @spec next(last :: non_neg_integer(), [non_neg_integer() | :silent]) :: pos_integer()
  def next(last, backlogs) do
    limit = @messages_per_node * length(backlogs)
    short? = Enum.all?(backlogs, &(&1 != :silent and &1 <= limit))
    if short?, do: min(last + @step, @moves_max), else: 1
  end
end
