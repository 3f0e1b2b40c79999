# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard.Tables do
  @moduledoc false
  # Turns the state of a dashboard page into plain texts with CSS classes, for its template.

  alias Holt.LiveDashboard.Page

  # The most characters of an id or name, and of a message or error.
  @id_max 80
  @term_max 240

  @kinds [:entity, :singleton, :leased_singleton, :supervisor, :names, :registry, :groups, :map]
  @missing [:no_answer, :suspect, :lost, :indirect, :never_seen]

  @type part :: %{text: String.t(), class: String.t() | nil}
  @type row :: %{id: String.t() | nil, cells: [[part()]], buttons: [map()]}
  @type table :: %{
          id: String.t(),
          title: String.t(),
          columns: [String.t()],
          rows: [row()],
          notes: [String.t()]
        }

  @spec alerts(Page.t()) :: [part()]
  def alerts(page), do: trouble(page.results[:status], page.node) ++ notice(page.notice)

  @spec trouble(Page.result() | nil, node()) :: [part()]
  defp trouble(nil, node), do: [alert("Asking #{node}...", "light")]

  defp trouble({:error, :undef}, node),
    do: [alert("#{node} does not run holt 0.6 or later. Select another node.", "warning")]

  defp trouble({:error, reason}, node),
    do: [alert("No answer from #{node}: #{show(reason, @term_max)}", "danger")]

  defp trouble({:ok, status}, _node) do
    case for %{state: state, node: node} <- status.nodes, state in @missing, do: node do
      [] -> []
      nodes -> [alert(without(nodes, "stuck casts, exit reasons and busy entities"), "danger")]
    end
  end

  @spec without([node()], String.t()) :: String.t()
  defp without(nodes, what),
    do: "No answer from #{Enum.join(nodes, ", ")}. The #{what} there are missing from this page."

  @spec notice(nil | {Page.action(), Page.result()}) :: [part()]
  defp notice(nil), do: []
  defp notice({:retry, {:ok, :ok}}), do: [alert("The next attempt has started.", "success")]
  defp notice({:discard, {:ok, :ok}}), do: [alert("Discarded.", "success")]
  defp notice({_, {:ok, {:error, :not_found}}}), do: [alert("That is no longer stuck.", "info")]

  defp notice({action, {_, reason}}),
    do: [alert("The #{action} was not confirmed: #{show(reason, @term_max)}", "danger")]

  @spec tables(Page.t()) :: [table()]
  def tables(%{results: %{status: {:ok, status}}} = page),
    do: [nodes(status), stuck(page), down(status), instances(status), busiest(page)]

  def tables(_page), do: []

  ## Nodes

  @spec nodes(:holt_cluster.status()) :: table()
  defp nodes(status) do
    members = for instance <- status.instances, member <- instance.members, do: member
    counts = Enum.group_by(members, & &1.node, & &1.counts)

    rows =
      for %{node: node, state: state, readiness: readiness} <- status.nodes do
        sum = fn key -> counts |> Map.get(node, []) |> Enum.map(&(&1[key] || 0)) |> Enum.sum() end
        numbers = for key <- [:active, :running], do: text(sum.(key))
        row([text(node), node_state(state), readiness(readiness) | numbers])
      end

    table("nodes", "Nodes", ["Node", "State", "Readiness", "Entities", "Children"], rows, [])
  end

  @spec node_state(:holt_cluster.node_state()) :: [part()]
  defp node_state(state),
    do: text(:holt_overview_text.state(state, []), if(state in @missing, do: "text-danger"))

  @spec readiness(:ok | {:error, [:holt_cluster.not_ready()]} | :unknown) :: [part()]
  defp readiness(:ok), do: text("ready", "text-success")
  defp readiness(:unknown), do: text("unknown", "text-muted")

  defp readiness({:error, reasons}) do
    {first, rest} = Enum.split(reasons, 3)
    more = if rest == [], do: "", else: "; and #{length(rest)} more"
    text(["not ready: ", :holt_ready_text.explain(first), more], "text-danger")
  end

  ## Stuck casts and alarms

  @spec stuck(Page.t()) :: table()
  defp stuck(page) do
    {found, notes} = found(page.results[:stuck], "stuck casts")

    # Attempts change all the time, and a row must not move away from under the pointer.
    rows = for {_type, stuck} <- Enum.sort_by(found, &elem(&1, 1).ref), do: stuck_row(stuck, page)
    columns = ["To", "From", "Message", "Last error", "Attempts", "Waiting"]
    columns = if page.may_repair?, do: columns ++ [""], else: columns

    limit =
      for count <- [length(found)],
          count == Page.stuck_max(),
          do: "These are the #{count} with the most attempts."

    table("stuck", "Stuck casts and alarms", columns, rows, notes ++ limit)
  end

  @spec stuck_row(:holt_entity.stuck(), Page.t()) :: row()
  defp stuck_row(stuck, page) do
    id = Page.row(stuck)
    from = if stuck.kind == :alarm, do: text("its alarm"), else: entity(stuck.sender)
    seconds = max(0, div(stuck.next_attempt - System.os_time(:millisecond) + 999, 1000))

    cells = [
      entity(stuck.receiver),
      from,
      code(show(stuck.message, @term_max)),
      code(error(stuck.last_error)),
      text("#{stuck.attempts}, next in #{seconds} s", "text-nowrap"),
      text(stuck.waiting)
    ]

    busy? = is_map_key(page.jobs, {:repair, id})
    %{id: id, cells: cells, buttons: if(page.may_repair?, do: buttons(stuck, busy?), else: [])}
  end

  @spec buttons(:holt_entity.stuck(), boolean()) :: [map()]
  defp buttons(stuck, busy?) do
    receiver = Enum.map_join(entity(stuck.receiver), & &1.text)
    question = "Discard this #{stuck.kind} for #{receiver}? It cannot be undone."

    for {event, style, confirm} <- [{"retry", "primary", nil}, {"discard", "danger", question}] do
      %{
        event: event,
        text: String.capitalize(event),
        class: "btn btn-sm btn-outline-#{style} py-0 ml-1",
        confirm: confirm,
        disabled?: busy?
      }
    end
  end

  @spec error(term()) :: String.t()
  defp error({:crashed, reason}), do: to_string(:holt_overview_text.reason(reason))
  defp error(failure), do: show(failure, @term_max)

  @spec entity({module(), term()}) :: [part()]
  defp entity({type, id}),
    do: text([show(type, @id_max), " "], "text-monospace") ++ code(show(id, @id_max))

  ## Children that are down

  @spec down(:holt_cluster.status()) :: table()
  defp down(status) do
    rows =
      for instance <- status.instances, child <- instance.down do
        node = if child.node == :undefined, do: "", else: child.node
        why = :holt_overview_text.why(child)
        row([code(name(instance)), code(:holt_overview_text.label(child)), text(node), text(why)])
      end

    more =
      for instance <- status.instances,
          count = Map.get(instance.counts, :down, 0) - length(instance.down),
          count > 0,
          do: "#{name(instance)} has #{count} more."

    notes = if rows == [], do: ["None."], else: more
    table("down", "Children that are down", ["Instance", "Child", "Node", "Why"], rows, notes)
  end

  ## Instances

  @spec instances(:holt_cluster.status()) :: table()
  defp instances(status) do
    rows =
      for kind <- @kinds, %{kind: ^kind} = instance <- status.instances, not unused?(instance) do
        kind = text(:holt_overview_text.kind(kind), "text-nowrap")
        row([code(name(instance)), kind, summary(instance), spread(instance)])
      end

    notes = if rows == [], do: ["None."], else: []
    columns = ["Name", "Kind", "In the cluster", "Spread"]
    table("instances", "Entity types, singletons and other instances", columns, rows, notes)
  end

  # holt starts the default instance, whether or not the application uses it.
  @spec unused?(:holt_cluster.instance_status()) :: boolean()
  defp unused?(instance),
    do: instance.name == :holt_default and Enum.sum(Map.values(instance.counts)) == 0

  @spec name(:holt_cluster.instance_status()) :: String.t()
  defp name(%{name: :holt_default}), do: "Holt"
  defp name(%{name: name}), do: show(name, @id_max)

  @spec summary(:holt_cluster.instance_status()) :: [part()]
  defp summary(instance) do
    stuck = Map.get(instance.counts, :stuck_casts, 0) + Map.get(instance.counts, :stuck_alarms, 0)
    well? = instance.state == :running and instance.down == [] and stuck == 0
    words = [:holt_overview_text.summary(instance), if(stuck > 0, do: ", stuck #{stuck}", else: "")]
    text(words, if(well?, do: nil, else: "text-danger"))
  end

  @spec spread(:holt_cluster.instance_status()) :: [part()]
  defp spread(instance) do
    for %{counts: counts} = member <- instance.members,
        count = counts[:active] || counts[:running] || counts[:names] || counts[:memberships] || 0,
        notes <- [Enum.flat_map(member.notes, &:holt_overview_text.note/1)],
        count > 0 or notes != [] do
      words = Enum.intersperse(for(n <- [count], n > 0, do: to_string(n)) ++ notes, ", ")
      style = if member.state in @missing, do: "danger", else: "light"
      part(["#{member.node}: " | words], "badge badge-#{style} font-weight-normal mr-1")
    end
  end

  ## The busiest entities

  @spec busiest(Page.t()) :: table()
  defp busiest(page) do
    {found, notes} = found(page.results[:busiest], "busy entities")

    rows =
      for {type, busy} <- found do
        numbers = [busy.message_queue_len, busy.reductions, "#{div(busy.memory, 1000)} kB"]
        row([entity({type, busy.id}), text(busy.node) | Enum.map(numbers, &text/1)])
      end

    columns = ["Entity", "Node", "Mailbox", "Reductions", "Memory"]
    table("busiest", "Busiest entities", columns, rows, notes)
  end

  ## Parts

  @spec found(Page.result() | nil, String.t()) :: {list(), notes :: [String.t()]}
  defp found(nil, _what), do: {[], ["Asking the nodes..."]}
  defp found({:error, reason}, _what), do: {[], ["No answer: #{show(reason, @term_max)}"]}
  defp found({:ok, {[], []}}, _what), do: {[], ["None."]}
  defp found({:ok, {found, []}}, _what), do: {found, []}
  defp found({:ok, {found, missing}}, what), do: {found, [without(missing, what)]}

  @spec table(String.t(), String.t(), [String.t()], [row()], [String.t()]) :: table()
  defp table(id, title, columns, rows, notes),
    do: %{id: "holt-" <> id, title: title, columns: columns, rows: rows, notes: notes}

  @spec row([[part()]]) :: row()
  defp row(cells), do: %{id: nil, cells: cells, buttons: []}

  @spec alert(String.t(), String.t()) :: part()
  defp alert(words, style), do: part(words, "alert alert-#{style}")

  @spec code(IO.chardata()) :: [part()]
  defp code(words), do: text(words, "text-monospace text-break")

  @spec text(IO.chardata() | atom() | integer(), String.t() | nil) :: [part()]
  defp text(words, class \\ nil), do: [part(words, class)]

  @spec part(IO.chardata() | atom() | integer(), String.t() | nil) :: part()
  defp part(words, class), do: %{text: to_string(words), class: class}

  @spec show(term(), pos_integer()) :: String.t()
  defp show(term, max), do: to_string(:holt_overview_text.show(term, max))
end
