# SPDX-License-Identifier: Apache-2.0
#
# Replaces two nodes of release 1 with release 2 and back, while a client calls 300 carts.
# The second argument is the readiness check of the deployment guide.
defmodule Deploy do
  @keys Enum.to_list(1..300)

  def run(work) do
    first = boot(work, 1, [])
    await(fn -> List.keymember?(call(first, Application, :started_applications, []), :shop, 0) end)
    false = ready?(first)
    pods = [first, boot(work, 1, [first])]
    for pod <- pods, do: await(fn -> ready?(pod) end)

    for key <- @keys,
        do: {:ok, _} = call(first, Holt, :register_name, [key, Shop.Cart, :start_link, []])

    {pods, added} =
      Enum.reduce([2, 1], {pods, 0}, fn version, before ->
        {[pod | _], _} =
          next = Enum.reduce(1..2, before, fn _, acc -> replace(work, version, acc) end)

        await(fn ->
          call(pod, Holt.Supervisor, :call, [Shop.Jobs, :report, {:get, {Kernel, :abs, []}}]) ==
            version
        end)

        next
      end)

    ^added = Enum.sum(for key <- @keys, do: call(hd(pods), Holt, :call, [key, :count]))
    Enum.each(pods, &stop/1)
  end

  defp replace(work, version, {[oldest, other], added}) do
    client = Node.spawn(other.node, Shop, :client, [@keys, %{}])
    new = boot(work, version, [oldest, other])
    await(fn -> ready?(new) end)
    true = List.keymember?(call(new, Application, :started_applications, []), :shop, 0)
    true = ready?(other)
    stop(oldest)
    send(client, {:stop, self()})
    [ok: count] = receive do: ({:tally, tally} -> Map.to_list(tally))
    {[other, new], added + count}
  end

  defp boot(work, version, peers) do
    node = :"shop#{System.unique_integer([:positive])}@127.0.0.1"

    env = [
      RELEASE_DISTRIBUTION: "name",
      RELEASE_NODE: node,
      RELEASE_COOKIE: Node.get_cookie(),
      ERL_AFLAGS: "-kernel inet_dist_use_interface {127,0,0,1}",
      PEERS: Enum.map_join(peers, " ", & &1.node)
    ]

    env = for {key, value} <- env, do: {to_charlist(key), to_charlist(value)}
    options = [:exit_status, :nouse_stdio, args: ["start"], env: env]
    script = Path.join(work, "release-#{version}/bin/shop")

    port = Port.open({:spawn_executable, script}, options)

    await(fn -> Node.connect(node) end)
    %{node: node, port: port}
  end

  defp ready?(pod) do
    {result, _binding} = call(pod, Code, :eval_string, [Enum.at(System.argv(), 1)])
    result
  end

  defp stop(%{port: port} = pod) do
    {_, 0} = System.cmd("sh", ["-c", "kill -TERM #{call(pod, System, :pid, [])}"])
    receive do: ({^port, {:exit_status, status}} -> 0 = status)
  end

  defp call(pod, module, function, arguments), do: :erpc.call(pod.node, module, function, arguments)

  # A node that boots may lack the code that it is asked to run.
  defp await(fun, tries \\ 600) do
    result = try do: fun.(), rescue: (error -> error)

    cond do
      result == true -> :ok
      tries == 0 -> raise "no success in a minute: #{inspect(result)}"
      true -> Process.sleep(100) && await(fun, tries - 1)
    end
  end
end

Deploy.run(hd(System.argv()))
