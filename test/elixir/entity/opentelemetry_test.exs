# SPDX-License-Identifier: Apache-2.0
defmodule Holt.OpenTelemetryTest do
  use ExUnit.Case

  defmodule Job do
    use Holt.Entity, context: [Holt.Context.OpenTelemetry], settle_ms: 1

    def init(_id), do: {:ok, 0}

    def handle_call(:alarm, _from, count), do: {:reply, :ok, count, {:alarm, 0}}
    def handle_call(fun, _from, count), do: {:reply, fun.(), count + 1}

    def handle_cast([], count), do: {:noreply, count}

    def handle_cast([next | route], count) do
      cast(next, route)
      {:noreply, count + 1}
    end

    def handle_alarm(count), do: handle_cast([:other], count)
  end

  setup do
    {:ok, _} = Application.ensure_all_started(:holt)
    start_supervised!(Job)
    :ok
  end

  # `make test-drivers` finds the SDK on ERL_LIBS.
  if Code.ensure_loaded?(:otel_simple_processor) do
    @fields Keyword.keys(Record.extract(:span, from_lib: "opentelemetry/include/otel_span.hrl"))

    setup do
      processor = {:otel_simple_processor, %{exporter: {:otel_exporter_pid, self()}}}
      Application.put_env(:opentelemetry, :processors, [processor])
      {:ok, _} = Application.ensure_all_started(:opentelemetry)
      on_exit(fn -> Application.stop(:opentelemetry) end)
    end

    test "a parent on the same node is local, and keeps its trace state" do
      :otel_propagator_text_map.extract([traceparent(), {"tracestate", "vendor=1"}])
      traced("web", fn -> Job.call(:a, fn -> traced("query", fn -> :ok end) end) end)
      [web, call, query, save] = Enum.map(~w(web handle_call query save), &span/1)

      for {child, parent} <- [{call, web}, {query, call}, {save, call}] do
        assert {child.parent_span_id, child.parent_span_is_remote} == {parent.span_id, false}
        assert :otel_tracestate.encode_header(child.tracestate) == "vendor=1"
      end
    end

    test "a parent on another node, or from release 0.6.0, is remote only for the handler" do
      for more <- [[{"holt-node", "other@host"}, {"holt-depth", "0"}], []] do
        handler = %{name: Job, id: :a, callback: :handle_cast}
        restored = Holt.Context.OpenTelemetry.restore([traceparent() | more], handler, [])
        traced("query", fn -> :ok end)
        Holt.Context.OpenTelemetry.reset(restored, :ok)
        assert %{trace_id: 1, parent_span_is_remote: true} = span("handle_cast")
        assert %{trace_id: 1, parent_span_is_remote: false} = span("query")
      end
    end

    test "baggage alone arrives, and causes no span" do
      :otel_baggage.set("tenant", "acme")
      assert %{"tenant" => _} = Job.call(:a, &:otel_baggage.get_all/0)
      traced("web", fn -> Job.call(:a, fn -> :ok end) end)
      %{trace_id: trace} = span("web")
      assert [%{trace_id: ^trace}, %{trace_id: ^trace}] = [span("handle_call"), span("save")]
    end

    test "an alarm begins a trace, which has its save and its casts" do
      traced("web", fn -> Job.call(:a, :alarm) end)
      assert %{parent_span_id: :undefined, span_id: alarm} = span("handle_alarm")
      assert span("handle_cast").parent_span_id == alarm
      # The call and the cast have saves too, and the spans can end in any order.
      assert Enum.any?(1..3, fn _ -> span("save").parent_span_id == alarm end)
    end

    for ring <- [[:a], [:a, :b]] do
      test "a loop through #{inspect(ring)} goes on in linked traces" do
        traced("web", fn -> Job.cast(:a, Enum.take(Stream.cycle(unquote(ring)), 39)) end)
        spans = Enum.sort_by(for(_ <- 1..40, do: span("handle_cast")), & &1.start_time)
        traces = Enum.chunk_by(spans, & &1.trace_id)
        assert Enum.map(traces, &length/1) == [16, 16, 8]

        for {earlier, [root | _]} <- Enum.zip(traces, tl(traces)) do
          %{trace_id: trace, span_id: sender} = List.last(earlier)
          assert root.parent_span_id == :undefined
          assert [{:link, ^trace, ^sender, _, _}] = :otel_links.list(root.links)
        end
      end
    end

    defp traceparent,
      do: {"traceparent", "00-00000000000000000000000000000001-0000000000000002-01"}

    defp traced(name, fun),
      do: :otel_tracer.with_span(:opentelemetry.get_tracer(), name, %{}, fn _ -> fun.() end)

    @name_at 1 + Enum.find_index(@fields, &(&1 == :name))

    defp span(step) do
      name = "#{inspect(Job)}.#{step}"
      assert_receive {:span, span} when elem(span, @name_at) in [step, name], 30_000
      Map.new(Enum.zip(@fields, tl(Tuple.to_list(span))))
    end
  else
    test "without the SDK, an alarm runs and nothing is logged" do
      run = fn ->
        :ok = Job.call(:a, :alarm)
        :holt_ct.wait_until(fn -> Job.peek(:a) == {:ok, 1} end)
      end

      refute ExUnit.CaptureLog.capture_log(run) =~ "context module"
    end
  end
end
