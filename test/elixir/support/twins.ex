# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Twins do
  @moduledoc "Holds the start of a `Lab.Worker` while the node has the setting `:hold`."

  def hold, do: Application.get_env(:lab, :hold, false) && await_go()

  def held?(pid),
    do: Process.info(pid, :current_function) == {:current_function, {__MODULE__, :await_go, 0}}

  defp await_go, do: receive(do: (:go -> :ok))
end
