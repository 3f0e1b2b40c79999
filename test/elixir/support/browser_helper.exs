# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Browser do
  @moduledoc "Drives a headless Chromium through ChromeDriver. It needs Jason."

  import ExUnit.Assertions

  @compile {:no_warn_undefined, [Jason, :httpc]}

  @flags ~w(--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking
            --disable-component-update --disable-sync)

  @doc "Starts a browser that ends with the calling test, and returns the address of its session."
  def start do
    {:ok, _} = Application.ensure_all_started(:inets)
    {:ok, _} = Application.ensure_all_started(:ssl)
    driver = System.find_executable("chromedriver") || flunk("install chromium-driver")
    port = Port.open({:spawn_executable, driver}, [:binary, line: 200, args: ["--port=0"]])
    {:os_pid, pid} = Port.info(port, :os_pid)
    ExUnit.Callbacks.on_exit(fn -> System.cmd("kill", ["#{pid}"]) end)

    address = "http://127.0.0.1:#{listening(port)}/session"
    flags = if System.cmd("id", ["-u"]) == {"0\n", 0}, do: ["--no-sandbox" | @flags], else: @flags
    capabilities = %{alwaysMatch: %{"goog:chromeOptions" => %{args: flags}}}
    %{"sessionId" => id} = request(:post, address, %{capabilities: capabilities})
    ExUnit.Callbacks.on_exit(fn -> request(:delete, "#{address}/#{id}") end)
    "#{address}/#{id}"
  end

  defp listening(port) do
    assert_receive {^port, {:data, {_, line}}}, 60_000

    case Regex.run(~r/started successfully on port (\d+)/, line) do
      [_, number] -> number
      nil -> listening(port)
    end
  end

  def visit(browser, url), do: request(:post, browser <> "/url", %{url: url})
  def count(browser, css), do: run(browser, "document.querySelectorAll(arguments[0]).length", css)
  def text(browser, css), do: run(browser, "document.querySelector(arguments[0]).textContent", css)

  def click(browser, css), do: request(:post, element(browser, css) <> "/click", %{})
  def type(browser, css, text), do: request(:post, element(browser, css) <> "/value", %{text: text})

  defp element(browser, css) do
    [id] = Map.values(request(:post, browser <> "/element", %{using: "css selector", value: css}))
    "#{browser}/element/#{id}"
  end

  @doc "Accepts the open dialog, and returns its text."
  def accept_dialog(browser) do
    text = request(:get, browser <> "/alert/text")
    request(:post, browser <> "/alert/accept", %{})
    text
  end

  defp run(browser, expression, argument) do
    request(:post, browser <> "/execute/sync", %{script: "return " <> expression, args: [argument]})
  end

  defp request(method, url, body \\ nil) do
    request = if body, do: {url, [], ~c"application/json", Jason.encode!(body)}, else: {url, []}
    assert {:ok, {{_, 200, _}, _, json}} = :httpc.request(method, request, [], body_format: :binary)
    Jason.decode!(json)["value"]
  end
end
