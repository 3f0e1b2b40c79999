# SPDX-License-Identifier: Apache-2.0
defmodule Holt.DocTest do
  # The examples in the documentation of the modules, run as they stand there.
  use ExUnit.Case, async: true

  doctest Holt
  doctest Holt.Names
  doctest Holt.Entity
  doctest Holt.Singleton
  doctest Holt.Store.Postgres
  doctest Holt.Registry
  doctest Holt.Cluster
  doctest Holt.Group
  doctest Holt.Metrics
  doctest Holt.Telemetry
  doctest Holt.Crdt
  doctest Holt.DynamicSupervisor
  doctest Holt.Supervisor
  doctest Holt.UniformDistribution
  doctest Holt.UniformQuorumDistribution
  doctest Holt.UniformRandomDistribution
  doctest Holt.NodeListener
  doctest Holt.Ring
  doctest Holt.Test
end
