# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard.Id do
  @moduledoc false
  # Reads an entity's id from a text of the browser. It evaluates nothing and creates no atom.

  # The largest id fits, even as a list of bytes.
  @text_bytes_max 16_384

  @doc "Returns a text from which `parse/1` gets this id."
  @spec format(term()) :: String.t()
  def format(id) do
    limits = [limit: :infinity, printable_limit: :infinity]
    inspect(id, [structs: false, charlists: :as_lists] ++ limits)
  end

  @doc "Reads a literal. A text that does not look like one, such as a UUID, is a string."
  @spec parse(String.t()) :: {:ok, term()} | {:error, String.t()}
  def parse(text) when byte_size(text) > @text_bytes_max,
    do: {:error, "The id has #{byte_size(text)} bytes. Enter at most #{@text_bytes_max}."}

  def parse(text) do
    with {:ok, id} <- read(String.trim(text)) do
      case :holt_entity_key.encode(id) do
        {:invalid, {:id_too_large, bytes, max}} ->
          {:error, "The id takes #{bytes} bytes. No entity has one of more than #{max}."}

        _key ->
          {:ok, id}
      end
    end
  end

  @spec read(String.t()) :: {:ok, term()} | {:error, String.t()}
  defp read(""), do: {:error, "The id is empty. Enter one such as #{examples()}."}

  defp read(text) do
    if String.starts_with?(text, ["\"", ":", "{", "[", "%", "<<", "~"]),
      do: literal(text),
      else: {:ok, bare(text)}
  end

  # 42 is a number, but 007 and 0x1F are more likely strings.
  @spec bare(String.t()) :: term()
  defp bare(text) do
    case literal(text) do
      {:ok, term} -> if format(term) == text, do: term, else: text
      {:error, _} -> text
    end
  end

  @spec literal(String.t()) :: {:ok, term()} | {:error, String.t()}
  defp literal(text) do
    # Some releases of Elixir make an atom of a sigil's name. Within quotes, \x7E is still a tilde.
    escaped = String.replace(text, ~r/~(?!D\[)/, fn _tilde -> "\\x7E" end)
    encoder = fn name, _position -> {:ok, {:__name__, [], name}} end
    options = [static_atoms_encoder: encoder, warnings: false, emit_warnings: false]
    {:ok, term(Code.string_to_quoted!(escaped, options))}
  rescue
    _ -> {:error, "The id #{inspect(text)} is not a literal. Enter one such as #{examples()}."}
  catch
    {:no_atom, name} ->
      {:error, "This node has no atom named #{inspect(name)}. For a string, use double quotes."}
  end

  @spec examples() :: String.t()
  defp examples, do: ~s(42, "42", :main or {"eu", 42})

  @spec term(Macro.t()) :: term()
  defp term(plain) when is_number(plain) or is_binary(plain) or is_atom(plain), do: plain
  defp term({:-, _, [number]}) when is_number(number), do: -number
  defp term({:__name__, _, name}), do: atom(name)

  defp term({:__aliases__, _, names}),
    do: atom("Elixir." <> Enum.map_join(names, ".", fn {:__name__, _, name} -> name end))

  defp term([]), do: []
  defp term([{:|, _, [head, tail]}]), do: [term(head) | term(tail)]
  defp term([head | tail]), do: [term(head) | term(tail)]
  defp term({first, second}), do: {term(first), term(second)}
  defp term({:{}, _, elements}), do: List.to_tuple(term(elements))
  defp term({:%{}, _, pairs}), do: Map.new(term(pairs))
  defp term({:%, _, [name, fields]}), do: Map.put(term(fields), :__struct__, term(name))
  defp term({:<<>>, _, bytes}), do: :erlang.list_to_binary(bytes)
  defp term({:sigil_D, _, [{:<<>>, _, [date]}, []]}), do: Date.from_iso8601!(date)

  @spec atom(String.t()) :: atom()
  defp atom(name) do
    String.to_existing_atom(name)
  rescue
    ArgumentError -> throw({:no_atom, name})
  end
end
