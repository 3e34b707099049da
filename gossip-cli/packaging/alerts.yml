# Alert rules for Prometheus. Scrape each cluster as a job of its own. Only the first rule names the job.
# docs/monitoring.md has the steps for each alert.
groups:
  - name: gossip
    rules:
      - alert: GossipAgentUnreachable
        expr: up{job="gossip"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus does not reach this agent"
          runbook: docs/monitoring.md#gossipagentunreachable

      - alert: GossipAgentCannotWork
        expr: gossip_problems{reason=~"isolated|joining|stopped"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "This agent is no part of its cluster: {{ $labels.reason }}"
          runbook: docs/monitoring.md#gossipagentcannotwork

      - alert: GossipDiskRefuses
        expr: gossip_problems{reason=~"disk|snapshot|committee_log"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of this agent is full, damaged, missing or hung: {{ $labels.reason }}"
          runbook: docs/monitoring.md#gossipdiskrefuses

      - alert: GossipCommitteeCannotDecide
        expr: gossip_problems{reason=~"committee_read_only|committee_stalled"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Locks, votes and agreed keys do not work at this agent"
          runbook: docs/monitoring.md#gossipcommitteecannotdecide

      - alert: GossipCommitteeDisagrees
        expr: gossip_problems{reason=~"second_committee|committee_history|liar"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A lock may have two holders: {{ $labels.reason }}"
          runbook: docs/monitoring.md#gossipcommitteedisagrees

      - alert: GossipCommitteeHasNoSpareSeat
        expr: gossip_committee_spare_seats == 0 and gossip_committee_seats >= 3
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One more failure stops the committee"
          runbook: docs/monitoring.md#gossipcommitteehasnospareseat

      - alert: GossipMembersDown
        expr: max by (job) (gossip_members{status="down"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members are down"
          runbook: docs/monitoring.md#gossipmembersdown

      - alert: GossipAgentsCountDifferentMembers
        expr: max by (job) (gossip_members{status="alive"}) != min by (job) (gossip_members{status="alive"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The cluster may be split"
          runbook: docs/monitoring.md#gossipagentscountdifferentmembers

      - alert: GossipTasksDoNotRun
        expr: gossip_tasks_waiting > 0 and gossip_task_workers == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Tasks wait, and there is no worker"
          runbook: docs/monitoring.md#gossiptasksdonotrun

      - alert: GossipLimitIsNear
        expr: gossip_limit_used / gossip_limit_max >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The limit {{ $labels.reason }} is {{ $value | humanizePercentage }} used"
          runbook: docs/monitoring.md#gossiplimitisnear

      - alert: GossipReloadFailed
        expr: gossip_problems{reason="reload"} > 0
        labels:
          severity: warning
        annotations:
          summary: "This agent has refused its new configuration"
          runbook: docs/monitoring.md#gossipreloadfailed

      - alert: GossipAgentRestartsOften
        expr: changes(gossip_process_start_time_seconds[30m]) >= 4
        labels:
          severity: warning
        annotations:
          summary: "This agent has started {{ $value }} times in half an hour"
          runbook: docs/monitoring.md#gossipagentrestartsoften

      - alert: GossipProblemLasts
        expr: >-
          gossip_problems{reason!~"isolated|joining|stopped|disk|snapshot|committee_log|committee_read_only|committee_stalled|second_committee|committee_history|liar|members_down|partition|limit|reload"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "This agent has had a problem for 15 minutes: {{ $labels.reason }}"
          runbook: docs/monitoring.md#gossipproblemlasts
