# promtool test rules packaging/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: a restart of two minutes, and the view of a member that is cut off, alert nobody
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x20}
      - {series: 'up{job="other", instance="x"}', values: 0x20}
      - {series: 'driftless_verdict{job="etcd", instance="a", state="unavailable"}', values: 0x20}
      - {series: 'driftless_verdict{job="etcd", instance="b", state="unavailable"}', values: 1x20}
      - {series: 'driftless_failures_survived{job="etcd", instance="a"}', values: 1 0 0 1x17}
      - {series: 'driftless_failures_survived{job="single", instance="s"}', values: 0x20}
      - {series: 'driftless_problem{job="etcd", instance="a", cause="down", member="c"}', values: _ 1 1 stale}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[20m])
        eval_time: 20m
        exp_samples: []
  - name: lasting problems fire
    interval: 1m
    input_series:
      - {series: 'driftless_verdict{job="etcd", instance="a", state="unavailable"}', values: 0 1x19}
      - {series: 'driftless_failures_survived{job="etcd", instance="a"}', values: 1 0x19}
      - {series: 'driftless_problem{job="etcd", instance="a", cause="down", member="c"}', values: _ 1x19}
      - {series: 'driftless_problem{job="etcd", instance="a", cause="unstable", member=""}', values: _ 1x19}
      - {series: 'up{job="gone", instance="g"}', values: 1 0x19}
      - {series: 'driftless_verdict{job="gone", instance="g", state="healthy"}', values: 1 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DriftlessUnavailable"}', value: 1}
          - {labels: '{alertname="DriftlessNoMemberAnswers"}', value: 1}
          - {labels: '{alertname="DriftlessSurvivesNoFailure"}', value: 1}
          - {labels: '{alertname="DriftlessProblem"}', value: 1}
          - {labels: '{alertname="DriftlessUnstable"}', value: 1}
  - name: critical alerts last as long as their faults, and end with them
    interval: 4m
    input_series:
      - {series: 'driftless_failures_survived{job="etcd", instance="a"}', values: 1 0x400 1x20}
      - {series: 'driftless_problem{job="etcd", instance="a", cause="down", member="c"}', values: _ 1x400 stale}
      - {series: 'up{job="gone", instance="g"}', values: 1 0x400 1x20}
      - {series: 'driftless_verdict{job="gone", instance="g", state="healthy"}', values: 1 stale}
      # This cluster was reduced to one voter on purpose.
      - {series: 'driftless_failures_survived{job="single", instance="s"}', values: 1 0x420}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="DriftlessNoMemberAnswers", job="gone"}', value: 1}
          - {labels: '{alertname="DriftlessSurvivesNoFailure", job="etcd"}', value: 1}
      - expr: ALERTS
        eval_time: 27h
        exp_samples: []
