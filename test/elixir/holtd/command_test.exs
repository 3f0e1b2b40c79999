# SPDX-License-Identifier: Apache-2.0
defmodule Holt.CommandTest do
  # The holt command, against a daemon beside a registry, a supervisor and a map.
  use ExUnit.Case
  import Holt.Eventually

  @holt to_string(:holt_test_daemon.program(~c"holt"))
  @holtd to_string(:holt_test_daemon.program(~c"holtd"))
  @odd "red\e[31m\u009b\u202e"

  setup_all do
    cookie = Base.encode16(:crypto.strong_rand_bytes(12))
    file = Path.join(System.tmp_dir!(), "holt-command-#{System.pid()}")
    File.write!(file, cookie)
    on_exit(fn -> File.rm(file) end)

    children = [
      Holt.Registry.child_spec(name: MyApp.Registry),
      Holt.DynamicSupervisor.child_spec(name: MyApp.Sup, strategy: :one_for_one)
      | for(name <- [MyApp.Map, Twin, :Twin, :large], do: Holt.Crdt.child_spec(name: name))
    ]

    %{nodes: [node]} =
      :holt_test.start_cluster(1, %{children: children, cookie: String.to_atom(cookie)})

    daemon = "holtd_#{node}"
    maps = ["Elixir.MyApp.Map", "Elixir.Twin", "Twin", "large", @odd]

    arguments =
      ~w(--sname --name #{daemon} --peer #{node} --instance Elixir.MyApp.Registry) ++
        ~w(--instance Elixir.MyApp.Sup --option keys=children) ++
        ["--cookie-file", file | Enum.flat_map(maps, &["--instance", &1, "--option", "keys=map"])]

    :holt_test_daemon.start(Enum.map(arguments, &to_charlist/1), %{})
    c = %{node: node, flags: ["--node", daemon, "--cookie-file", file]}
    await(c, ~w(status))
    c
  end

  test "instances are found by their Elixir names, and an exact name wins", c do
    put(c, Twin, :which, :alias)
    put(c, :Twin, :which, :atom)
    assert await(c, ~w(get Elixir.Twin which)) == "alias\n"

    for name <- ["Twin", ":Twin", ~s(:"Twin")] do
      assert await(c, ["get", name, "which"]) == "atom\n"
    end

    assert {output, 4} = holt(c, ~w(count MyApp.Regisrty))
    assert output =~ "only Elixir.MyApp.Registry, Elixir.MyApp.Sup"
    assert output =~ "--instance Elixir.MyApp.Regisrty (no_instance)"
  end

  test "a via name and its child are listed, the child with its module", c do
    name = {:via, :holt_registry, {MyApp.Registry, {:user, "bert"}}}
    spec = %{id: 1, start: {:gen_event, :start_link, [name]}}
    {:ok, _} = :holt_test.call(c.node, :holt_supervisor, :start_child, [MyApp.Sup, spec])
    pid = String.trim(await(c, ["whereis", "MyApp.Registry", ~s({:user, "bert"})]))
    eventually(fn -> await(c, ~w(list MyApp.Sup)) =~ "\t#{pid}\n" end, 30_000)
    assert await(c, ~w(list MyApp.Sup --modules)) =~ "\t#{pid}\tgen_event\n"
    assert await(c, ~w(list MyApp.Sup --elixir)) =~ "\t#{pid}\t:gen_event\n"
    assert await(c, ~w(list MyApp.Sup --json)) =~ ~s("module":"gen_event"}],"next":null}\n)
    assert await(c, ~w(list MyApp.Registry --elixir)) =~ ~s({:user, "bert"}\t#{pid}\t)

    for command <- ~w(whereis lookup explain) do
      assert {hint, 1} = holt(c, [command, "MyApp.Registry", ~s({user, "bert"})])
      assert hint =~ ~s('{user,<<"bert">>}')
    end
  end

  test "Elixir terms need no flag, and Erlang spellings keep their meaning", c do
    for {text, key} <- [
          {"{:user, 7}", {:user, 7}},
          {"%{id: 1}", %{id: 1}},
          {~s(%{"é" => nil}), %{"é" => nil}},
          {"MyApp.Worker", MyApp.Worker},
          {"{Worker, :a}", {Worker, :a}},
          {~s("erl"), ~c"erl"},
          {"'Erl.A'", :"Erl.A"},
          {~s(<<"é">>), <<233>>}
        ] do
      put(c, MyApp.Map, key, :erlang.phash2(text))
      assert await(c, ["get", "MyApp.Map", text]) == "#{:erlang.phash2(text)}\n"
    end
  end

  test "--elixir reads and prints what the Elixir compiler reads", c do
    printed = ~S"""
    {"", "é日本", "a\"b\\c\n\#{d}", "\u{202e}", <<255, 0>>, <<1, 5::3>>, ~c"abc", [1, 2]}
    [nil, true, :ok?, :Up, :_a, :"a b", :"", :"a@b", :"1a", :"Elixir.a", A.B, Elixir.Elixir.A]
    [a: 1, do: [b!: %{}], nil: {}]
    [{:a, 1}, {A, 2}, [{:b, 1} | :c], [], -1.5, 1.0e+30, 123456789012345678901234567890]
    %{"k" => %{a: []}}
    """

    typed = ~S"""
    {?a, 0xFF, -0b11, 0o17, 1_000, "\xff\u00e9\0\a\e", <<"é", 1::size(2)>>, Elixir}
    {:a, b: 1, "c d": [1, e: 2]}
    %{1 => 2, a: %Range{first: 1, last: 2, step: 1}}
    """

    for text <- String.split(printed <> typed, "\n", trim: true) do
      {term, _} = Code.eval_string(text)
      put(c, MyApp.Map, term, term)
      output = await(c, ["get", "MyApp.Map", text, "--elixir"])
      assert {^term, _} = Code.eval_string(output)
      if printed =~ text, do: assert(output == text <> "\n")
    end

    put(c, MyApp.Map, :struct, %{__struct__: MyApp.User, run: &Enum.map/2})
    assert await(c, ~w(get MyApp.Map :struct --elixir)) == "%MyApp.User{run: &Enum.map/2}\n"
  end

  test "malformed Elixir terms are refused", c do
    for text <- [":", "{:a", "%", "%A", "%{a}", "[a:", ~S({:a, "#{b}"}), ~S(~c"\u12"), "A.b", "?"],
        flags <- [[], ["--elixir"]] do
      assert {"holt: invalid key at " <> _, 2} = holt(c, ["get", "MyApp.Map", text | flags])
    end
  end

  test "a miss hints at the binary key if that exists", c do
    put(c, MyApp.Map, "anna", "here")
    assert await(c, ~w(get MyApp.Map "anna" --elixir --json)) == ~S({"value":"\"here\""}) <> "\n"

    for text <- ~w("anna" anna) do
      assert {hint, 1} = holt(c, ["get", "MyApp.Map", text])
      assert hint =~ ~s(write '<<"anna">>' or --elixir '"anna"')
    end

    assert holt(c, ~w(get MyApp.Map "nobody")) == {"", 1}
  end

  test "the deepest key is read, and a deeper value is printed whole", c do
    term = &Enum.reduce(1..&1, 0, fn _, inner -> {inner} end)
    text = &(String.duplicate("{", &1) <> "0" <> String.duplicate("}", &1))
    put(c, MyApp.Map, term.(64), term.(20_000))

    assert await(c, ["get", "MyApp.Map", text.(64), "--json"]) ==
             ~s({"value":"#{text.(20_000)}"}\n)

    assert {output, 2} = holt(c, ["get", "MyApp.Map", text.(65)])
    assert output =~ "at most 64 deep"
    assert {output, 4} = holt(c, ["get", "MyApp.Map", ~s(<<"#{text.(5000)}">>)])
    assert output =~ "key_bytes_max is 8192"
  end

  test "list --json runs in 8 MiB", c do
    assert await(c, ~w(list large --json)) == ~s({"entries":[],"next":null}\n)
    columns = [List.duplicate(:large, 50_000), Enum.to_list(1..50_000), List.duplicate(0, 50_000)]
    :holt_test.call(c.node, :lists, :zipwith3, [(&:holt_crdt.put/3) | columns])
    eventually(fn -> await(c, ~w(count large)) == "50000\n" end, 50_000)
    limited = ["-c", ~s(ulimit -d 8192; exec "$@" list large --json), "sh", @holt | c.flags]
    assert {output, 0} = System.cmd("sh", limited)
    keys = for [_, key] <- Regex.scan(~r/"key":"(\d+)"/, output), do: String.to_integer(key)
    assert Enum.sort(keys) == Enum.to_list(1..50_000)
    entries = Enum.map_join(keys, ",", &~s({"key":"#{&1}","value":"0"}))
    assert output == ~s({"entries":[#{entries}],"next":null}\n)
  end

  test "control characters in instance names are escaped", c do
    top = ~w(top --once --interval-ms 10)

    queries =
      for command <- [~w(status), ~w(info), ~w(metrics), top, ["count", "x" <> @odd], [@odd]],
          flags <- [[], ["--json"], ["--elixir"]],
          do: elem(holt(c, command ++ flags), 0)

    {twice, 2} = run(@holtd, ["--instance", @odd, "--instance", @odd])

    for output <- [twice | queries] do
      assert output =~ ~r/red\\+(x|u00)1b/i
      refute String.contains?(output, ["\e", "\u009b", "\u202e"])
    end
  end

  test "a secret on the command line is never echoed", c do
    for program <- [@holt, @holtd],
        flag <- ~w(--cookie --co --setcookie -setcookie --gossip-secret),
        arguments <- [[flag, "SECRET"], [flag <> "=SECRET"]] do
      assert {output, 2} = run(program, arguments)
      assert output =~ ~r/unrecognized option|-file FILE/
      refute output =~ "SECRET"
    end

    assert {_, 0} = holt(c, ["status", "--cookie", List.last(c.flags)])
  end

  defp put(c, map, key, value), do: :holt_test.call(c.node, :holt_crdt, :put, [map, key, value])
  defp holt(c, arguments), do: run(@holt, c.flags ++ arguments)
  defp run(program, arguments), do: System.cmd(program, arguments, stderr_to_stdout: true)

  # Repeats a command until it succeeds, and returns its output.
  defp await(c, arguments) do
    succeeds = fn -> with {_, 0} <- holt(c, arguments), do: true end
    :holt_test.wait_until(succeeds, System.monotonic_time(:millisecond) + 30_000)
    assert {output, 0} = holt(c, arguments)
    output
  end
end
