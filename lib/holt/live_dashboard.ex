# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard do
  @moduledoc """
  Defines a page for Phoenix LiveDashboard.

      defmodule MyAppWeb.HoltPage do
        use Holt.LiveDashboard
      end

      live_dashboard "/dashboard", additional_pages: [holt: MyAppWeb.HoltPage]

  The page shows the nodes and why one is not ready, the stuck casts and alarms, the children that
  are down, each instance with its spread over the nodes, and the busiest entities. If the dashboard
  has `allow_destructive_actions: true`, a stuck cast or alarm can be retried or discarded.

  The page is compiled in your application, so holt does not depend on Phoenix. See the
  [Phoenix guide](docs/guides/phoenix.md#the-dashboard).
  """

  defmacro __using__([]) do
    quote location: :keep do
      use Phoenix.LiveDashboard.PageBuilder

      alias Holt.LiveDashboard.Page

      @impl true
      def menu_link(_session, _capabilities), do: {:ok, "holt"}

      @impl true
      def mount(_params, _session, socket) do
        %{node: node, allow_destructive_actions: may_repair?} = socket.assigns.page
        page = Page.new(node, may_repair?)
        {:ok, assign(socket, holt: if(connected?(socket), do: Page.refresh(page), else: page))}
      end

      @impl true
      def handle_refresh(socket), do: {:noreply, update(socket, :holt, &Page.refresh/1)}

      @impl true
      def handle_info(message, socket),
        do: {:noreply, update(socket, :holt, &Page.handle_info(&1, message))}

      @impl true
      def handle_event(event, params, socket),
        do: {:noreply, update(socket, :holt, &Page.handle_event(&1, event, params))}

      unquote(render())
    end
  end

  defmacro __using__(options) do
    raise ArgumentError, "use Holt.LiveDashboard takes no options, got: #{Macro.to_string(options)}"
  end

  # The template escapes every text. Its syntax is that of every LiveView since 0.18.
  @spec render() :: Macro.t()
  defp render do
    quote do
      @impl true
      def render(var!(assigns)) do
        ~H"""
        <div id="holt">
          <div id="holt-alerts" class="sticky-top">
            <div :for={alert <- Holt.LiveDashboard.Tables.alerts(@holt)} class={alert.class}>
              <%= alert.text %>
            </div>
          </div>
          <div :for={table <- Holt.LiveDashboard.Tables.tables(@holt)} id={table.id} class="mb-4">
            <h5 class="card-title">
              <%= table.title %> <small class="text-muted ml-2"><%= table.time %></small>
            </h5>
            <div :if={table.rows != []} class="card tabular-card mb-2 table-responsive">
              <table class="table table-sm table-hover mb-0 small">
                <thead>
                  <tr><th :for={column <- table.columns} class="px-3"><%= column %></th></tr>
                </thead>
                <tbody>
                  <tr :for={row <- table.rows} id={row.id}>
                    <td :for={cell <- row.cells} class="px-3">
                      <span :for={part <- cell} class={part.class}><%= part.text %></span>
                    </td>
                    <td :if={row.buttons != []} class="px-3 text-nowrap text-right">
                      <button
                        :for={button <- row.buttons}
                        class={button.class}
                        phx-click={button.event}
                        phx-value-row={row.id}
                        data-confirm={button.confirm}
                        disabled={button.disabled?}
                      >
                        <%= button.text %>
                      </button>
                    </td>
                  </tr>
                </tbody>
              </table>
            </div>
            <p :for={note <- table.notes} class="text-muted small mb-0"><%= note %></p>
          </div>
        </div>
        """
      end
    end
  end
end
