# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

# A stand-in, so that the entities run without Phoenix.
defmodule Phoenix.PubSub do
  def subscribe(pubsub, topic), do: Registry.register(pubsub, topic, nil)

  def broadcast(pubsub, topic, message) do
    for {pid, nil} <- Registry.lookup(pubsub, topic), do: send(pid, message)
    :ok
  end
end

# One at a time, the modules would warn about their calls to each other.
{:ok, _modules, _warnings} =
  ~w(gateway lot payment)
  |> Enum.map(&Holt.Manual.path("examples/auction/lib/auction/#{&1}.ex"))
  |> Kernel.ParallelCompiler.require(return_diagnostics: true)

defmodule Holt.TutorialTest do
  # Runs the entities of examples/auction, and compares the tutorial with the example's files.
  use ExUnit.Case

  alias Auction.{Gateway, Lot, Payment}

  setup %{test: id} do
    Application.put_env(:auction, :charge_ms, 0)
    start_supervised!({Registry, keys: :duplicate, name: Auction.PubSub})
    options = [sandbox: true, settle_ms: 1]
    for type <- [Payment, Lot], do: start_supervised!({type, options})
    Phoenix.PubSub.subscribe(Auction.PubSub, "lot:#{id}")
    [id: id]
  end

  test "only the next bid on an open lot is accepted", %{id: id} do
    assert Lot.call(id, {:bid, "ann", 10}) == {:error, :closed}
    assert open(id) == :ok
    assert open(id) == {:error, :exists}
    assert Lot.call(id, {:bid, "ann", 110}) == :ok

    for amount <- [110, 130, 120.0, "120"] do
      assert Lot.call(id, {:bid, "bob", amount}) == {:error, :outbid}
    end

    assert {:ok, %{price: 110, bidder: "ann", revision: 2}} = Lot.peek(id)
  end

  test "a stored bid is broadcast, and again when the lot is loaded", %{id: id} do
    :ok = open(id)
    :ok = Lot.call(id, {:bid, "ann", 110})
    assert_receive {:lot, %{price: 110} = lot}
    assert {pid, ^lot} = Lot.call(id, :read)
    assert pid == Lot.whereis(id)

    :ok = Lot.stop(id)
    assert {new_pid, ^lot} = Lot.call(id, :read)
    assert new_pid != pid
    assert_receive {:lot, ^lot}
  end

  test "a lot without bids is unsold at its deadline", %{id: id} do
    :ok = open(id, ms: 50)
    assert_receive {:lot, %{status: :unsold}}
    assert Payment.peek(id) == :error
  end

  test "a bid after the deadline is refused", %{id: id} do
    :ok = open(id, ms: -1)
    assert Lot.call(id, {:bid, "ann", 110}) == {:error, :closed}
  end

  test "the reminder comes 30 seconds before the deadline, and leaves the lot open", %{id: id} do
    :ok = open(:later, ms: 3_660_000)
    :ok = open(id)
    :ok = Holt.Entity.advance(Lot, :timer.hours(1) - :timer.seconds(30))
    assert_received {:lot, %{status: :open, last_call: true}}
    assert {_pid, %{last_call: false}} = Lot.call(:later, :read)
    assert Lot.call(id, {:bid, "ann", 110}) == :ok
  end

  test "both alarms outlast the lot's process", %{id: id} do
    :ok = open(id)

    for name <- [:remind, :close] do
      :ok = Lot.stop(id)
      assert Lot.fire_alarm(id, name) == :ok
    end

    assert {:ok, %{status: :unsold, last_call: true}} = Lot.peek(id)
  end

  test "open lots are listed by deadline, with their stored prices", %{id: id} do
    :ok = open(id)
    :ok = open(:sooner, ms: 60_000)
    :ok = Lot.call(id, {:bid, "ann", 110})
    assert {_pid, %{status: :new}} = Lot.call(:unknown, :read)
    assert listed("open") == [{:sooner, 100}, {id, 110}]
    assert listed("new") == []
  end

  test "the winner is charged, and the lot is listed as sold", %{id: id} do
    close(id, 100)
    assert {_pid, %{status: :sold, bidder: "ann"}} = Lot.call(id, :read)
    assert listed("sold") == [{id, 110}]
    assert listed("open") == []
  end

  test "a declined payment leaves the lot unsold", %{id: id} do
    close(id, 1_000)
    assert listed("unsold") == [{id, 1_010}]
  end

  @tag :capture_log
  test "a charge that crashes is stuck until it is discarded", %{id: id} do
    :ok = open(id)
    :ok = Lot.call(id, {:bid, "broken", 110})
    :ok = Holt.Entity.advance(Lot, :timer.hours(1))
    assert [%{message: {:charge, "broken", 110}, ref: ref}] = Lot.stuck()
    assert Lot.discard_cast(ref) == :ok
    assert {:ok, %{status: :charging}} = Lot.peek(id)
  end

  test "the lot answers during a charge, which is repeated with the same key", %{id: id} do
    :erlang.trace_pattern({Gateway, :charge, 3}, true, [])
    :erlang.trace(:new_processes, true, [:call])
    Application.put_env(:auction, :charge_ms, :infinity)
    :ok = open(id)
    :ok = Lot.call(id, {:bid, "ann", 110})
    closing = Task.async(fn -> Lot.fire_alarm(id, :close) end)
    assert_receive {:trace, worker, :call, {Gateway, :charge, ["ann", 110, key]}}
    assert {:ok, %{status: :charging}} = Lot.peek(id)
    assert Lot.call(id, {:bid, "bob", 120}) == {:error, :closed}

    Application.put_env(:auction, :charge_ms, 0)
    Process.exit(worker, :kill)
    assert_receive {:trace, _worker, :call, {Gateway, :charge, ["ann", 110, ^key]}}
    assert_receive {:lot, %{status: :sold}}
    assert Task.await(closing) == :ok
  after
    :erlang.trace(:all, false, [:call])
  end

  test "each block of the tutorial is a file of the example, or a part of one" do
    for {path, place, code} <- blocks() do
      file = String.replace(Holt.Manual.read("examples/auction/" <> path), header(), "")

      if place == "",
        do: assert({path, code} == {path, file}),
        else: assert(unindent(file) =~ unindent(code))
    end
  end

  test "the tutorial shows every file of the example that the generator does not write" do
    generated = ~w(
      config/config.exs config/dev.exs config/prod.exs lib/auction/repo.ex lib/auction_web.ex
      lib/auction_web/components/layouts.ex lib/auction_web/controllers/error_html.ex
      lib/auction_web/telemetry.ex test/support/conn_case.ex test/test_helper.exs
    )

    files =
      for glob <- ["*.{exs,cfg,sh}", "{config,lib,priv,rel,test}/**/*.*"],
          file <- Holt.Manual.files("examples/auction/" <> glob),
          do: Path.relative_to(file, "examples/auction")

    shown = for {path, _place, _code} <- blocks(), uniq: true, do: path
    assert Enum.sort(files) == Enum.sort(shown ++ generated)
  end

  defp open(id, options \\ []) do
    now = DateTime.from_unix!(Holt.Entity.now(), :millisecond)
    ends_at = DateTime.add(now, options[:ms] || 3_600_000, :millisecond)
    Lot.call(id, {:open, "Teapot", options[:price] || 100, ends_at})
  end

  defp close(id, price) do
    :ok = open(id, price: price)
    :ok = Lot.call(id, {:bid, "ann", price + 10})
    :ok = Holt.Entity.advance(Lot, :timer.hours(1))
  end

  defp listed(status) do
    {lots, nil} = Lot.list(where: [status: status], order_by: :ends_at, states: true)
    for {id, lot} <- lots, do: {id, lot.price}
  end

  # A block's first line is a comment with a path and, for a part of a file, the place in it.
  defp blocks do
    clone = ~s(git: "file:///path/to/holt", ref: "COMMIT")
    page = String.replace(Holt.Manual.read("docs/guides/tutorial.md"), clone, ~s(path: "../.."))

    for [_, first, code] <- Regex.scan(~r/^```\w+\n([^\n]*)\n(.*?)^```$/ms, page) do
      assert [_, path, place] = Regex.run(~r/^(?:#|<%!--) ([^\s,]+)(, .+|)/, first)
      {path, place, code}
    end
  end

  defp header, do: ~r/\A.*SPDX-License-Identifier.*\n(# shellcheck .*\n)?/
  defp unindent(code), do: "\n" <> String.replace(code, ~r/^ +/m, "")
end
