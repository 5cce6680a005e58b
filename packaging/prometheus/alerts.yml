# Alerts for Prometheus on the verdict of Driftless. The manual's troubleshooting.md has a section for each cause.
# Each member reports the verdict as it sees it, so the rules combine the members of a job.
groups:
  - name: driftless
    rules:
      - alert: DriftlessUnavailable
        # A member that is cut off sees no leader, although the others may serve.
        expr: min by (job) (driftless_verdict{state="unavailable"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The cluster {{ $labels.job }} accepts no writes.
          description: Run `driftless status`.
      - alert: DriftlessNoMemberAnswers
        # A job is ours if it had a verdict in the last day. After that, the alert itself is the evidence.
        expr: >
          max by (job) (up) == 0 and on (job) (
            max_over_time(driftless_verdict[1d])
            or max_over_time(ALERTS{alertname="DriftlessNoMemberAnswers", alertstate="firing"}[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No member of the cluster {{ $labels.job }} answers Prometheus.
          description: Check the machines, and the certificate of Prometheus.
      - alert: DriftlessSurvivesNoFailure
        # A cluster of one or two voters never survives a failure. After a day, the alert lasts while there is a problem.
        expr: >
          max by (job) (driftless_failures_survived) == 0 and on (job) (
            max_over_time(driftless_failures_survived[1d]) > 0
            or max_over_time(ALERTS{alertname="DriftlessSurvivesNoFailure", alertstate="firing"}[1d])
              and on (job) driftless_problem)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The next failure of a voter stops the cluster {{ $labels.job }}.
          description: Run `driftless status`, and restart no member.
      - alert: DriftlessProblem
        # A restart is shorter. The cause `unstable` already covers five minutes.
        expr: max by (job, cause, member) (driftless_problem{cause!="unstable"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster {{ $labels.job }} has the problem {{ $labels.cause }}.
          description: Run `driftless status`, and see troubleshooting.md#{{ $labels.cause }}.
      - alert: DriftlessUnstable
        expr: max by (job, member) (driftless_problem{cause="unstable"}) == 1
        labels: {severity: warning}
        annotations:
          summary: The cluster {{ $labels.job }} has repeated failovers or restarts.
          description: Run `driftless status`, and see troubleshooting.md#unstable.
