# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard do
  @moduledoc """
  Defines a page for Phoenix LiveDashboard.

      defmodule MyAppWeb.HoltPage do
        use Holt.LiveDashboard
      end

      live_dashboard "/dashboard",
        metrics: MyAppWeb.Telemetry,
        additional_pages: [holt: MyAppWeb.HoltPage]

  The page begins with the cluster's problems. It then shows the nodes and why one is not ready, the
  stuck casts, alarms and tasks, the children that are down, each instance with its spread over the
  nodes, and the busiest entities. It can open one failure with its stack trace, and look up an
  entity by its id. If the dashboard has `allow_destructive_actions: true`, what is stuck can be
  retried or discarded.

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
      def handle_params(params, _uri, socket),
        do: {:noreply, update(socket, :holt, &Page.handle_params(&1, params))}

      @impl true
      def handle_event("look_up", %{"type" => type, "entity_id" => id}, socket) do
        path = holt_path(socket, socket.assigns.page, type: type, id: id)
        {:noreply, push_patch(socket, to: path)}
      end

      def handle_event(event, params, socket),
        do: {:noreply, update(socket, :holt, &Page.handle_event(&1, event, params))}

      defp holt_path(socket, page, query),
        do: live_dashboard_path(socket, %{page | params: Map.take(page.params, ["node"])}, query)

      unquote(render())
      unquote(components())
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
          <style nonce={@csp_nonces[:style]}>
            #holt .holt-lines { white-space: pre-wrap; }
            #holt tbody + tbody { border-top: 0; }
            #holt .modal-dialog { max-width: 1140px; }
          </style>
          <div id="holt-alerts" class="sticky-top">
            <div :for={alert <- Holt.LiveDashboard.Tables.alerts(@holt)} class={alert.class}>
              <%= alert.text %>
            </div>
          </div>
          <.holt_table
            :for={table <- Holt.LiveDashboard.Tables.problems(@holt)}
            table={table}
            path={&holt_path(@socket, @page, &1)}
          />
          <.holt_form types={Holt.LiveDashboard.Page.types(@holt)} />
          <.holt_table
            :for={table <- Holt.LiveDashboard.Tables.tables(@holt)}
            table={table}
            path={&holt_path(@socket, @page, &1)}
          />
          <.live_modal
            :if={@holt.view != nil and match?({:ok, _}, @holt.results[:status])}
            id="holt-view"
            title={if match?({:failure, _}, @holt.view), do: "Failure", else: "Entity"}
            return_to={holt_path(@socket, @page, [])}
          >
            <.holt_table
              :for={table <- Holt.LiveDashboard.Tables.view(@holt)}
              table={table}
              path={&holt_path(@socket, @page, &1)}
            />
          </.live_modal>
        </div>
        """
      end
    end
  end

  @spec components() :: Macro.t()
  defp components do
    quote do
      # A refresh must not reset the fields, so they are replaced only when the types change.
      defp holt_form(var!(assigns)) do
        ~H"""
        <form :if={@types != []} id="holt-lookup" phx-submit="look_up" class="mb-4">
          <h5 class="card-title">Look up an entity</h5>
          <div id={"holt-types-#{:erlang.phash2(@types)}"} phx-update="ignore" class="d-flex">
            <select name="type" aria-label="Type" class="custom-select custom-select-sm w-auto">
              <option :for={type <- @types}><%= inspect(type) %></option>
            </select>
            <input
              name="entity_id"
              aria-label="Id"
              placeholder='Its id, such as 42, "42", :main or {"eu", 42}'
              class="form-control form-control-sm mx-2"
              required
            />
            <input type="submit" value="Look up" class="btn btn-sm btn-primary" />
          </div>
        </form>
        """
      end

      defp holt_table(var!(assigns)) do
        ~H"""
        <div id={@table.id} class="mb-4">
          <h5 class="card-title text-break">
            <%= @table.title %> <small class="text-muted ml-2"><%= @table.time %></small>
          </h5>
          <div :if={@table.rows != []} class="card mb-2 table-responsive">
            <table class="table table-sm mb-0 small">
              <thead :if={@table.columns != []}>
                <tr><th :for={column <- @table.columns} class="px-3"><%= column %></th></tr>
              </thead>
              <tbody :for={row <- @table.rows} id={row.id}>
                <tr>
                  <td :for={cell <- row.cells} class="px-3">
                    <.holt_part :for={part <- cell} part={part} path={@path} />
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
                <tr :if={row.below != []}>
                  <td colspan={length(@table.columns)} class="px-3 pt-0 pb-2 border-top-0">
                    <.holt_part :for={part <- row.below} part={part} path={@path} />
                  </td>
                </tr>
              </tbody>
            </table>
          </div>
          <p :for={note <- @table.notes} class="small text-break mb-0"><%= note %></p>
        </div>
        """
      end

      defp holt_part(%{part: %{link: nil}} = var!(assigns)),
        do: ~H"<span class={@part.class}><%= @part.text %></span>"

      defp holt_part(var!(assigns)),
        do: ~H"<.link patch={@path.(@part.link)} class={@part.class}><%= @part.text %></.link>"
    end
  end
end
