# SPDX-License-Identifier: Apache-2.0
import Config

# New: workers keep their {:swarm, ...} clauses.
config :holt, default: %{handoff_tag: :swarm}
