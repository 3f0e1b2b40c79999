# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ScriptTest do
  @moduledoc "Scripts that cast or set tasks and then end, which halts their VM."
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 180_000
  @counter :holt_ct_entity

  test "the casts of a release task arrive, also those of an earlier exit hook" do
    type = :holt_entity.child_spec(@counter, %{settle_ms: 100})
    %{nodes: [host]} = Lab.cluster(1, children: [type])
    Lab.register(host, [:named])
    [name, address] = String.split("#{host}", "@")
    naming = if address =~ ".", do: "--name", else: "--sname"
    cookie = Test.call(host, Node, :get_cookie, [])

    run([naming, "task_#{name}@#{address}", "--cookie", "#{cookie}"], """
    cast = fn ids -> for id <- ids, do: Holt.Entity.cast(:#{@counter}, id, {:add, :n}) end
    System.at_exit(fn _ -> cast.(101..200) end)
    Application.put_env(:holt, :hosting, false, persistent: true)
    true = Node.connect(#{inspect(host)})
    #{start()}
    :ok = Holt.Cluster.await_ready(:holt_default, members: 1, timeout: 60_000)
    Holt.Entity.cast(:#{@counter}, {:crashes, :in_init}, {:add, :n})
    has_failed = fn -> match?({true, [_]}, :holt_backlog.only_failing(:holt_target_entity)) end
    :holt_test.wait_until(has_failed, System.monotonic_time(:millisecond) + 30_000)
    for _ <- 1..200, do: Holt.cast(:named, {:add, :n})
    cast.(1..100)
    """)

    states = Lab.all(host, {Holt.Entity, :call}, for(id <- 1..200, do: [@counter, id, :get]))
    assert Enum.frequencies(states) == %{%{n: 1} => 200}
    assert Test.call(host, Holt, :call, [:named, :ops]) == %{n: 200}
    inherited = Test.call(host, :holt_outbox, :longest, [:holt_target_entity, 5])
    assert inherited == [{{@counter, {:crashes, :in_init}}, 1}]
    :ok = Test.call(host, Supervisor, :terminate_child, [:holt_sup, :holt_outbox])
    {:ok, _} = Test.call(host, Supervisor, :restart_child, [:holt_sup, :holt_outbox])
  end

  @tag :extended
  test "a lone script handles its casts, and logs those that hang" do
    output =
      run([], """
      #{start()}
      slow = fn state -> Process.sleep(200) && IO.puts("handled") && {:noreply, state} end
      Holt.Entity.cast(:#{@counter}, :slow, slow)
      for _ <- 1..3, do: Holt.Entity.cast(:#{@counter}, :hung, fn _ -> Process.sleep(:infinity) end)
      """)

    assert output =~ "handled\n"
    assert output =~ "gave up delivering 3 casts to 1 entities"
  end

  @tag :extended
  test "a script's tasks finish, or keep their attempts" do
    file = Path.join(System.tmp_dir!(), "holt-script-#{System.pid()}.db")
    on_exit(fn -> Enum.each(Path.wildcard(file <> "*"), &File.rm/1) end)
    options = %{store: :holt_ct_sqlite.store(file), settle_ms: 1}

    run([], """
    :code.add_pathsz(#{inspect(:code.get_path(), limit: :infinity)})
    #{start(options)}
    set = fn call -> fn _, state -> {:reply, :ok, state, {:task, :job, call, attempts: 1}} end end
    wait = "if System.get_env(~s(IN_SCRIPT)), do: Process.sleep(:infinity)"
    System.put_env("IN_SCRIPT", "1")
    :ok = Holt.Entity.call(:#{@counter}, :long, set.({Code, :eval_string, [wait]}))
    :ok = Holt.Entity.call(:#{@counter}, :short, set.({Process, :sleep, [500]}))
    """)

    %{nodes: [server]} = Lab.cluster(1, children: [:holt_entity.child_spec(@counter, options)])
    Lab.ready([server], [@counter])
    peek = fn id -> Test.call(server, Holt.Entity, :peek, [@counter, id]) end
    assert peek.(:short) == {:ok, %{{:holt_task, :job, {:ok, :ok}} => 1}}
    Lab.await(fn -> peek.(:long) != {:ok, %{}} end)
    assert peek.(:long) == {:ok, %{{:holt_task, :job, {:ok, {nil, []}}} => 1}}
  end

  defp start(options \\ %{settle_ms: 100}) do
    """
    {:ok, _} = Application.ensure_all_started(:holt)
    type = :holt_entity.child_spec(:#{@counter}, #{inspect(options)})
    {:ok, _} = Supervisor.start_child(:kernel_safe_sup, type)
    :ok = Holt.Entity.await_ready(:#{@counter}, members: 1, timeout: 60_000)
    """
  end

  defp run(flags, script) do
    paths = Enum.flat_map([:holt, Holt, @counter], &["-pa", Path.dirname(:code.which(&1))])
    loopback = ["--erl", "-kernel inet_dist_use_interface {127,0,0,1}"]
    arguments = paths ++ loopback ++ flags ++ ["-e", script]
    assert {output, 0} = System.cmd("elixir", arguments, stderr_to_stdout: true)
    output
  end
end
