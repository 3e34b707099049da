# Tests of alerts.yml: promtool test rules alerts-test.yml
# In each test the agent "a" gets the fault at minute 5 and recovers later, and the agent "b" is healthy.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: GossipAgentUnreachable
    interval: 1m
    input_series:
      - { series: 'up{job="gossip", instance="a"}', values: '1x4 0x25 1x30' }
      - { series: 'up{job="gossip", instance="b"}', values: '1x60' }
    promql_expr_test:
      - { eval_time: 6m, expr: 'count(ALERTS{alertname="GossipAgentUnreachable", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 7m, expr: 'count(ALERTS{alertname="GossipAgentUnreachable", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipAgentUnreachable", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipAgentCannotWork
    interval: 1m
    input_series:
      - { series: 'gossip_problems{reason="isolated", instance="a"}', values: '0x4 1x25 0x30' }
      - { series: 'gossip_problems{reason="isolated", instance="b"}', values: '0x60' }
    promql_expr_test:
      - { eval_time: 9m, expr: 'count(ALERTS{alertname="GossipAgentCannotWork", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 10m, expr: 'count(ALERTS{alertname="GossipAgentCannotWork", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipAgentCannotWork", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipDiskRefuses
    interval: 1m
    input_series:
      - { series: 'gossip_problems{reason="disk", instance="a"}', values: '0x4 1x25 0x30' }
      - { series: 'gossip_problems{reason="disk", instance="b"}', values: '0x60' }
    promql_expr_test:
      - { eval_time: 5m, expr: 'count(ALERTS{alertname="GossipDiskRefuses", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 6m, expr: 'count(ALERTS{alertname="GossipDiskRefuses", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipDiskRefuses", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipCommitteeCannotDecide
    interval: 1m
    input_series:
      - { series: 'gossip_problems{reason="committee_read_only", instance="a"}', values: '0x4 1x25 0x30' }
      - { series: 'gossip_problems{reason="committee_read_only", instance="b"}', values: '0x60' }
    promql_expr_test:
      - { eval_time: 5m, expr: 'count(ALERTS{alertname="GossipCommitteeCannotDecide", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 6m, expr: 'count(ALERTS{alertname="GossipCommitteeCannotDecide", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipCommitteeCannotDecide", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipCommitteeDisagrees
    interval: 1m
    input_series:
      - { series: 'gossip_problems{reason="committee_history", instance="a"}', values: '0x4 1x25 0x30' }
      - { series: 'gossip_problems{reason="committee_history", instance="b"}', values: '0x60' }
    promql_expr_test:
      - { eval_time: 5m, expr: 'count(ALERTS{alertname="GossipCommitteeDisagrees", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 6m, expr: 'count(ALERTS{alertname="GossipCommitteeDisagrees", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipCommitteeDisagrees", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipCommitteeHasNoSpareSeat
    interval: 1m
    input_series:
      - { series: 'gossip_committee_spare_seats{instance="a"}', values: '1x4 0x25 1x30' }
      - { series: 'gossip_committee_spare_seats{instance="b"}', values: '1x60' }
      - { series: 'gossip_committee_seats{instance="a"}', values: '3x60' }
      - { series: 'gossip_committee_seats{instance="b"}', values: '3x60' }
      # A committee of one never has a spare seat.
      - { series: 'gossip_committee_spare_seats{instance="c"}', values: '0x60' }
      - { series: 'gossip_committee_seats{instance="c"}', values: '1x60' }
    promql_expr_test:
      - { eval_time: 14m, expr: 'count(ALERTS{alertname="GossipCommitteeHasNoSpareSeat", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 15m, expr: 'count(ALERTS{alertname="GossipCommitteeHasNoSpareSeat", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipCommitteeHasNoSpareSeat", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipMembersDown
    interval: 1m
    input_series:
      - { series: 'gossip_members{status="down", instance="a"}', values: '0x4 2x25 0x30' }
      - { series: 'gossip_members{status="down", instance="b"}', values: '0x60' }
    promql_expr_test:
      - { eval_time: 14m, expr: 'count(ALERTS{alertname="GossipMembersDown", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 15m, expr: 'count(ALERTS{alertname="GossipMembersDown", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipMembersDown", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipAgentsCountDifferentMembers
    interval: 1m
    input_series:
      - { series: 'gossip_members{status="alive", instance="a"}', values: '5x4 2x25 5x30' }
      - { series: 'gossip_members{status="alive", instance="b"}', values: '5x60' }
    promql_expr_test:
      - { eval_time: 14m, expr: 'count(ALERTS{alertname="GossipAgentsCountDifferentMembers", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 15m, expr: 'count(ALERTS{alertname="GossipAgentsCountDifferentMembers", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipAgentsCountDifferentMembers", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipTasksDoNotRun
    interval: 1m
    input_series:
      - { series: 'gossip_tasks_waiting{instance="a"}', values: '0x4 3x25 0x30' }
      - { series: 'gossip_tasks_waiting{instance="b"}', values: '0x60' }
      - { series: 'gossip_task_workers{instance="a"}', values: '0x60' }
      - { series: 'gossip_task_workers{instance="b"}', values: '0x60' }
      # These tasks wait for a busy worker.
      - { series: 'gossip_tasks_waiting{instance="c"}', values: '3x60' }
      - { series: 'gossip_task_workers{instance="c"}', values: '1x60' }
    promql_expr_test:
      - { eval_time: 19m, expr: 'count(ALERTS{alertname="GossipTasksDoNotRun", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 20m, expr: 'count(ALERTS{alertname="GossipTasksDoNotRun", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipTasksDoNotRun", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipLimitIsNear
    interval: 1m
    input_series:
      - { series: 'gossip_limit_used{reason="keys", instance="a"}', values: '0x4 80x25 0x30' }
      - { series: 'gossip_limit_used{reason="keys", instance="b"}', values: '79x60' }
      - { series: 'gossip_limit_max{reason="keys", instance="a"}', values: '100x60' }
      - { series: 'gossip_limit_max{reason="keys", instance="b"}', values: '100x60' }
    promql_expr_test:
      - { eval_time: 9m, expr: 'count(ALERTS{alertname="GossipLimitIsNear", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 10m, expr: 'count(ALERTS{alertname="GossipLimitIsNear", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipLimitIsNear", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipReloadFailed
    interval: 1m
    input_series:
      - { series: 'gossip_problems{reason="reload", instance="a"}', values: '0x4 1x25 0x30' }
      - { series: 'gossip_problems{reason="reload", instance="b"}', values: '0x60' }
    promql_expr_test:
      - { eval_time: 4m, expr: 'count(ALERTS{alertname="GossipReloadFailed", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 6m, expr: 'count(ALERTS{alertname="GossipReloadFailed", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 29m, expr: 'count(ALERTS{alertname="GossipReloadFailed", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipReloadFailed", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipAgentRestartsOften
    interval: 1m
    input_series:
      - { series: 'gossip_process_start_time_seconds{instance="a"}', values: '1x4 2+1x25 27x60' }
      - { series: 'gossip_process_start_time_seconds{instance="b"}', values: '1x4 2x90' }
    promql_expr_test:
      - { eval_time: 7m, expr: 'count(ALERTS{alertname="GossipAgentRestartsOften", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 8m, expr: 'count(ALERTS{alertname="GossipAgentRestartsOften", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 62m, expr: 'count(ALERTS{alertname="GossipAgentRestartsOften", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }

  - name: GossipProblemLasts
    interval: 1m
    input_series:
      - { series: 'gossip_problems{reason="task_copies", instance="a"}', values: '0x4 1x25 0x30' }
      - { series: 'gossip_problems{reason="task_copies", instance="b"}', values: '0x60' }
      # This problem has an alert of its own.
      - { series: 'gossip_problems{reason="disk", instance="c"}', values: '1x60' }
    promql_expr_test:
      - { eval_time: 19m, expr: 'count(ALERTS{alertname="GossipProblemLasts", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
      - { eval_time: 20m, expr: 'count(ALERTS{alertname="GossipProblemLasts", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 1 }] }
      - { eval_time: 32m, expr: 'count(ALERTS{alertname="GossipProblemLasts", alertstate="firing"}) or vector(0)', exp_samples: [{ value: 0 }] }
