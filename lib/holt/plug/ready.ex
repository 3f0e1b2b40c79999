# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Plug.Ready do
  @moduledoc """
  A plug that answers a load balancer's readiness probe with `Holt.Cluster.ready?/1`.

      plug Holt.Plug.Ready, members: 2

  It answers `/ready` with status 200 or 503, and passes every other request on. Put it near the top
  of your endpoint, so that probes are not logged. The response gives no reason, as the path may be
  public. holt logs the reasons, and `Holt.LiveDashboard` shows them.

  A node needs `:members` nodes only to become ready. It stays ready when it loses them, so a lone
  survivor keeps serving. It stops being ready when it receives SIGTERM.

  holt does not depend on Plug; your application does. See the
  [Phoenix guide](docs/guides/phoenix.md#readiness).

  ## Options

    * `:members` - the number of synchronized nodes that must run holt, including this one, or
      `{module, function, arguments}` that returns the number at run time. Defaults to 1.
    * `:ignore_refused` - see `Holt.Cluster.ready?/1`. Defaults to `false`.
    * `:path` - the path of the probe. Defaults to `"/ready"`.
  """

  @compile {:no_warn_undefined, Plug.Conn}

  @defaults [members: 1, ignore_refused: false, path: "/ready"]

  @typep options :: %{
           members: pos_integer() | {module(), atom(), [term()]},
           ignore_refused: boolean(),
           path: [String.t()]
         }

  @doc false
  @spec init(keyword()) :: options()
  def init(options) do
    options = Keyword.validate!(options, @defaults)
    Map.new(options, fn {key, value} -> {key, option(key, value)} end)
  end

  @spec option(atom(), term()) :: term()
  defp option(:members, count) when is_integer(count) and count >= 1, do: count
  defp option(:members, {m, f, a} = call) when is_atom(m) and is_atom(f) and is_list(a), do: call
  defp option(:members, other), do: invalid(:members, other, "an integer >= 1 or {m, f, args}")
  defp option(:ignore_refused, flag) when is_boolean(flag), do: flag
  defp option(:ignore_refused, other), do: invalid(:ignore_refused, other, "true or false")
  defp option(:path, "/" <> path), do: String.split(path, "/", trim: true)
  defp option(:path, other), do: invalid(:path, other, ~s(a string such as "/ready"))

  @spec invalid(atom(), term(), String.t()) :: no_return()
  defp invalid(key, value, expected) do
    raise ArgumentError,
          "the option #{inspect(key)} of Holt.Plug.Ready is #{inspect(value)}; pass #{expected}"
  end

  @doc false
  @spec call(map(), options()) :: map()
  def call(%{path_info: path} = conn, %{path: path} = options) do
    {status, body} = if ready?(options), do: {200, "ready\n"}, else: {503, "not ready\n"}

    conn
    |> Plug.Conn.put_resp_content_type("text/plain")
    |> Plug.Conn.send_resp(status, body)
    |> Plug.Conn.halt()
  end

  def call(conn, _options), do: conn

  # The fact goes when the holt application stops, and so does the data that it vouches for.
  @spec ready?(options()) :: boolean()
  defp ready?(options) do
    passed = {__MODULE__, options.members}
    members = if :holt_node_facts.get(passed) == true, do: 1, else: members(options.members)
    ready? = Holt.Cluster.ready?(members: members, ignore_refused: options.ignore_refused)
    if ready?, do: :holt_node_facts.put(passed, true)
    ready?
  end

  @spec members(pos_integer() | {module(), atom(), [term()]}) :: term()
  defp members({module, function, arguments}), do: apply(module, function, arguments)
  defp members(count), do: count
end
