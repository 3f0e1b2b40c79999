# SPDX-License-Identifier: Apache-2.0
defmodule MyApp.AddHolt do
  @moduledoc false
  use Ecto.Migration

  def up, do: Holt.Migration.up(version: 2)
  def down, do: Holt.Migration.down(version: 1)
end

defmodule MyApp.Probe do
  @moduledoc false
  use Plug.Builder

  plug Holt.Plug.Ready
end

defmodule MyApp.HoltPage do
  @moduledoc false
  use Holt.LiveDashboard
end
