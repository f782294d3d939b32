# Alerts for a service with Quorate, for `rule_files` of Prometheus or the `spec` of a PrometheusRule.
# The alert of a problem has the labels `problem` and `severity`, and those of its pod.
groups:
  - name: quorate
    rules:
      - alert: QuorateNotScraped
        expr: absent(quorate_problem)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No process reports its problems, so no other alert can fire."
          description: "Start the pods, and let Prometheus scrape all of them, also those that are not ready. Delete this rule if the service scales to zero."
