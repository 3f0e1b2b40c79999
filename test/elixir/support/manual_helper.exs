# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Manual do
  @moduledoc "Reads the Markdown pages for the tests. Paths are relative to the repository."

  @root Path.expand("../../..", __DIR__)
  @fence ~r/^(?:<!-- snippet: (\w+) -->\n)?```(\w*)\n(.*?)^```$/ms

  def path(file), do: Path.join(@root, file)
  def read(file), do: File.read!(path(file))
  def files(glob), do: for(file <- Path.wildcard(path(glob)), do: Path.relative_to(file, @root))

  def pages do
    Enum.flat_map(~w(*.md docs/**/*.md {bench,examples,test}/*.md examples/*/*.md), &files/1)
  end

  @doc "Returns a page without its fenced blocks."
  def prose(page), do: String.replace(read(page), @fence, "")

  @doc "Returns a page's Erlang and Elixir blocks."
  def blocks(page) do
    text = read(page)

    for [_, marker, language, {start, _} = code] <- Regex.scan(@fence, text, return: :index),
        part(text, language) in ["erlang", "elixir"] do
      %{
        marker: part(text, marker),
        language: part(text, language),
        code: part(text, code),
        line: length(String.split(part(text, {0, start}), "\n"))
      }
    end
  end

  @doc "Returns the blocks that follow `<!-- snippet: marker -->`, or for `nil` the unmarked ones."
  def blocks(page, marker), do: Enum.filter(blocks(page), &(&1.marker == marker))

  defp part(_text, {-1, _}), do: nil
  defp part(text, range), do: :binary.part(text, range)
end
