# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard.Parts do
  @moduledoc false
  # What the dashboard's template renders: tables of plain texts with CSS classes.

  alias Holt.LiveDashboard.Id

  # The most characters of an id or name, and of a message.
  @id_max 80
  @term_max 240

  @type words :: IO.chardata() | atom() | integer()
  # A link is the query of the page's address.
  @type part :: %{text: String.t(), class: String.t() | nil, link: keyword(String.t()) | nil}
  # What is `below` the cells has the width of the table.
  @type row :: %{id: String.t() | nil, cells: [[part()]], below: [part()], buttons: [map()]}
  @type table :: %{
          id: String.t(),
          title: String.t(),
          time: String.t() | nil,
          columns: [String.t()],
          rows: [row()],
          notes: [String.t()]
        }

  @spec table(String.t(), String.t(), [String.t()], [row()], [String.t()]) :: table()
  def table(id, title, columns, rows, notes),
    do: %{id: "holt-" <> id, title: title, time: nil, columns: columns, rows: rows, notes: notes}

  @spec as_of(table(), DateTime.t() | nil) :: table()
  def as_of(table, nil), do: table
  def as_of(table, time), do: %{table | time: "as of #{Calendar.strftime(time, "%X")} UTC"}

  @spec row([[part()]], below :: [part()]) :: row()
  def row(cells, below \\ []), do: %{id: nil, cells: cells, below: below, buttons: []}

  @spec part(words(), String.t() | nil) :: part()
  def part(words, class), do: %{text: valid(to_string(words)), class: class, link: nil}

  # An exception's message may have any bytes, and the socket takes only UTF-8.
  @spec valid(binary()) :: String.t()
  defp valid(text),
    do: Enum.map_join(String.chunk(text, :valid), &if(String.valid?(&1), do: &1, else: "\uFFFD"))

  @spec text(words(), String.t() | nil) :: [part()]
  def text(words, class \\ nil), do: [part(words, class)]

  @spec code(words()) :: [part()]
  def code(words), do: text(words, "text-monospace text-break")

  @doc "Returns a text that keeps its line breaks and indentation."
  @spec lines(words()) :: [part()]
  def lines(words), do: text(words, "text-monospace text-break holt-lines")

  @spec link([part()], keyword(String.t())) :: [part()]
  def link(parts, query), do: Enum.map(parts, &%{&1 | link: query})

  @doc "Returns an entity's type and id, as a link to its lookup."
  @spec entity({module(), term()}) :: [part()]
  def entity({type, id}), do: link(code([label(type), " ", label(id)]), query({type, id}))

  @spec query({module(), term()}) :: keyword(String.t())
  def query({type, id}), do: [type: inspect(type), id: Id.format(id)]

  @spec name(:holt_cluster.instance_status()) :: String.t()
  def name(%{name: :holt_default}), do: "Holt"
  def name(%{name: name}), do: label(name)

  @spec label(term()) :: String.t()
  def label(term), do: to_string(:holt_overview_text.show(term, @id_max))

  @spec show(term()) :: String.t()
  def show(term), do: to_string(:holt_overview_text.show(term, @term_max))

  @doc "Returns a time, and how far it is from now."
  @spec time(unix_ms :: integer()) :: [part()]
  def time(ms) do
    seconds = div(ms - System.os_time(:millisecond), 1000)
    distance = if seconds > 0, do: "in #{duration(seconds)}", else: "#{duration(-seconds)} ago"

    case DateTime.from_unix(ms, :millisecond) do
      {:ok, time} -> text("#{Calendar.strftime(time, "%c")} UTC, #{distance}", "text-nowrap")
      {:error, _after_the_year_9999} -> text(distance)
    end
  end

  @spec duration(seconds :: non_neg_integer()) :: String.t()
  defp duration(seconds) when seconds < 120, do: "#{seconds} s"
  defp duration(seconds) when seconds < 7200, do: "#{div(seconds, 60)} min"
  defp duration(seconds) when seconds < 172_800, do: "#{div(seconds, 3600)} h"
  defp duration(seconds), do: "#{div(seconds, 86_400)} days"
end
