# SPDX-License-Identifier: Apache-2.0
#
# Alert rules for the metrics of Holt.Metrics.text/0. List this file under rule_files. They assume
# one job for each cluster. An entity type's option warn_after_ms sets what is hung or late.
# Late work raises no alert of its own while the store is down.
groups:
  - name: holt
    rules:
      - alert: HoltStoreDown
        expr: >-
          holt_problems{kind="store_down"}
          and on (job, instance) min_over_time(holt_store_up[5m]) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.member_node }} cannot write to its database
          runbook: docs/guides/troubleshooting.md#store-down

      - alert: HoltStoreCheckFailed
        expr: >-
          holt_problems{kind="store_check_failed"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.member_node }} has the wrong database, or lacks a migration or a policy
          runbook: docs/guides/troubleshooting.md#store-check-failed

      - alert: HoltNoQuorum
        expr: >-
          min by (job, instance) (holt_has_quorum) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} reaches too few members to run children
          runbook: docs/guides/troubleshooting.md#no-quorum

      # Two nodes each report the loss of the other. A node that was stopped or killed reports none.
      - alert: HoltNetsplit
        expr: >-
          count by (job, member_node) (
            label_join(holt_node_lost, "pair", " ", "member_node", "lost_node")
            and on (job, pair) label_join(holt_node_lost, "pair", " ", "lost_node", "member_node")
          )
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.member_node }} cannot reach {{ $value }} of the running nodes
          runbook: docs/guides/troubleshooting.md#netsplit

      # An entity that crashes in the handle_continue of its init adds to both counters.
      - alert: HoltActivationsCrash
        expr: >-
          increase(holt_entity_activation_crashes_total[5m]) >= 3
          and rate(holt_entity_activation_crashes_total[2m])
          > 0.5 * rate(holt_entity_activations_total[2m])
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            Entities of {{ $labels.name }} crash when they start on {{ $labels.instance }}
          runbook: docs/guides/troubleshooting.md#activations-crash

      - alert: HoltHandlerHung
        expr: >-
          holt_entity_handler_age_ms / 1000
          and on (job, instance, name) holt_problems{kind="handler_hung"}
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            A handler of {{ $labels.name }} has run for {{ $value | humanizeDuration }}
          runbook: docs/guides/troubleshooting.md#handler-hung

      - alert: HoltChildHung
        expr: >-
          holt_children_hung
          and on (job, instance, name) holt_problems{kind="child_hung"}
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $value }} children of {{ $labels.name }} hang in a callback on {{ $labels.instance }}
          runbook: docs/guides/troubleshooting.md#child-hung

      - alert: HoltChildrenDown
        expr: >-
          sum by (job, name) (holt_children_down)
          and on (job, name) holt_problems{kind="children_down"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            Children of {{ $labels.name }} keep crashing or cannot start; {{ $value }} are down
          runbook: docs/guides/troubleshooting.md#children-down

      - alert: HoltListFailed
        expr: >-
          holt_problems{kind="list_failed"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            The function that lists the children of {{ $labels.name }} fails
          runbook: docs/guides/troubleshooting.md#list-failed

      - alert: HoltOverloaded
        expr: >-
          holt_problems{kind="overloaded"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            Entities on {{ $labels.member_node }} refuse requests
          runbook: docs/guides/troubleshooting.md#overloaded

      - alert: HoltAlarmsLate
        expr: >-
          max by (job, name) (holt_entity_alarm_lateness_ms) / 1000
          and on (job, name) holt_problems{kind="alarms_late"}
          unless on (job) ALERTS{alertname="HoltStoreDown"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            An alarm of {{ $labels.name }} is {{ $value | humanizeDuration }} late
          runbook: docs/guides/troubleshooting.md#alarms-late

      - alert: HoltCastsLate
        expr: >-
          max by (job, name) (holt_entity_cast_age_ms) / 1000
          and on (job, name) holt_problems{kind="casts_late"}
          unless on (job) ALERTS{alertname="HoltStoreDown"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            A cast to {{ $labels.name }} has waited {{ $value | humanizeDuration }}
          runbook: docs/guides/troubleshooting.md#casts-late

      - alert: HoltClockOffset
        expr: >-
          abs(holt_clock_offset_ms) / 1000 > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            The clocks of {{ $labels.instance }} and {{ $labels.member_node }} differ by
            {{ $value | humanizeDuration }}
          runbook: docs/guides/troubleshooting.md#clock-offset

      - alert: HoltStructMismatch
        expr: >-
          max by (job, name) (holt_problems{kind="struct_mismatch"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.name }} has loaded a struct that does not fit its module
          runbook: docs/guides/troubleshooting.md#struct-mismatch
