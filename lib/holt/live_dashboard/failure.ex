# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard.Failure do
  @moduledoc false
  # The dashboard's view of one stuck cast, alarm or task, or of one child that is down.

  import Holt.LiveDashboard.Parts

  alias Holt.LiveDashboard.{Page, Parts, Reason}

  @spec tables(Page.t()) :: [Parts.table()]
  def tables(page) do
    absent = table("absent", "Not listed", [], [], [absent(page.results[:stuck])])
    if Page.failure(page), do: describe(page.failure), else: [absent | describe(page.failure)]
  end

  @spec describe(Page.failure() | nil) :: [Parts.table()]
  defp describe({:stuck, stuck}), do: stuck(stuck)
  defp describe({:down, instance, child}), do: down(instance, child)
  defp describe(nil), do: []

  @spec absent(Page.result() | nil) :: String.t()
  defp absent(nil), do: "Asking the nodes..."
  defp absent({:error, reason}), do: "No answer: #{show(reason)}"
  defp absent({:ok, _}), do: "The page no longer lists this failure. It may have ended."

  @spec stuck(:holt_entity.stuck()) :: [Parts.table()]
  defp stuck(stuck) do
    from = if stuck.kind == :cast, do: entity(stuck.sender), else: text("its #{stuck.kind}")
    figures = [text(stuck.attempts), time(stuck.next_attempt), text(stuck.waiting)]
    columns = ["To", "From", "Attempts", "Next attempt", "Waiting"]
    summary = row([entity(stuck.receiver), from | figures])
    reason = Reason.of_entity(stuck.last_error)

    hidden =
      "A value is hidden by format_status/1, or because the reason takes over 4 kB. " <>
        "In that case, see the last failure of the entity under To."

    [
      table("failure", "Stuck #{stuck.kind}", columns, [summary], []),
      block("message", "Message", Reason.whole(stuck.message), []),
      block("reason", "Last error", reason, if(reason =~ "hidden", do: [hidden], else: []))
    ]
  end

  @spec down(:holt_cluster.instance_status(), :holt_cluster.down()) :: [Parts.table()]
  defp down(instance, child) do
    node = if child.node == :undefined, do: "", else: child.node
    state = :holt_overview_text.why(%{child | cause: :none})
    child_name = if child[:start], do: :holt_overview_text.label(child), else: show(child.id)
    summary = row([code(name(instance)), code(child_name), text(node), text(state)])
    columns = ["Instance", "Child", "Node", "State"]
    [table("failure", "Child that is down", columns, [summary], []), cause(child)]
  end

  @spec cause(:holt_cluster.down()) :: Parts.table()
  defp cause(%{cause: {:reason, reason}}) do
    note = "If the child's module defines format_status, this is only the kind of its error."
    block("reason", "Reason", Reason.of_exit(reason), if(is_atom(reason), do: [note], else: []))
  end

  defp cause(child), do: block("reason", "Reason", :holt_overview_text.why(child), [])

  @spec block(String.t(), String.t(), Parts.words(), [String.t()]) :: Parts.table()
  defp block(id, title, words, notes), do: table(id, title, [], [row([lines(words)])], notes)
end
