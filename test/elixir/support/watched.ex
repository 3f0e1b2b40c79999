# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Mailer do
  @moduledoc "An entity that fails while the node's setting `:mail` is not `:up`, and has secrets."
  use Holt.Entity, settle_ms: 1

  def read(id, _op), do: call(id, :sent)

  def init(_id), do: {:ok, []}

  def handle_call({:forward, to, mail}, _from, sent), do: {:reply, cast(to, mail), [mail | sent]}
  def handle_call({:remind, name}, _from, sent), do: {:reply, :ok, sent, {:alarm, name, 0}}
  def handle_call(:sent, _from, sent), do: {:reply, sent, sent}

  def handle_cast(mail, sent) do
    if Application.get_env(:lab, :mail) != :up, do: raise("cannot send #{inspect(mail)}")
    {:noreply, [mail | sent]}
  end

  def handle_alarm(_name, _sent), do: raise("no reminder")

  def format_status(%{message: {:password, _}} = status), do: %{status | message: :password}
  def format_status(status), do: status
end

defmodule Lab.Vault do
  @moduledoc "A child whose start arguments and exit reason have a secret."
  use GenServer

  def start_link(secret), do: GenServer.start_link(__MODULE__, secret)
  def init(secret), do: {:ok, secret}
  def handle_cast(:crash, secret), do: {:stop, {:leaked, secret}, secret}
  def format_status(status), do: %{status | state: :hidden}
end

defmodule Lab.Dashboard do
  @moduledoc "Drives the dashboard's page as its LiveView does."
  alias Holt.LiveDashboard.{Page, Tables}

  def open(node, may_repair?), do: node |> Page.new(may_repair?) |> refresh()
  def refresh(page), do: page |> Page.refresh() |> settle()

  def click(page, events, row),
    do: settle(Enum.reduce(List.wrap(events), page, &Page.handle_event(&2, &1, %{"row" => row})))

  def visit(page, query),
    do: page |> Page.handle_params(Map.new(query, fn {k, v} -> {"#{k}", v} end)) |> settle()

  @doc "Follows the first link of a table that has this text in it."
  def follow(page, id, text) do
    parts = List.flatten(for row <- table(page, id).rows, do: [row.cells, row.below])
    visit(page, Enum.find(parts, &(&1.link && &1.text =~ text)).link)
  end

  def settle(%{jobs: jobs} = page) when jobs == %{}, do: page

  def settle(page) do
    receive do
      message -> page |> Page.handle_info(message) |> settle()
    end
  end

  def alerts(page), do: Enum.map(Tables.alerts(page), & &1.text)

  def table(page, id) do
    tables = Tables.problems(page) ++ Tables.tables(page) ++ Tables.view(page)
    Enum.find(tables, &(&1.id == "holt-" <> id))
  end

  @doc "Returns the rows of a table, with a bar between two cells."
  def lines(page, id) do
    for row <- table(page, id).rows do
      cells = if row.below == [], do: row.cells, else: row.cells ++ [[hd(row.below)]]
      Enum.map_join(cells, " | ", fn cell -> Enum.map_join(cell, " ", &String.trim(&1.text)) end)
    end
  end
end
