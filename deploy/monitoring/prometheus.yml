# An example for three nodes with moldau.admin.listener=:9464. See docs/reference/metrics.md.
global:
  scrape_interval: 30s

rule_files:
  - alerts.yml

scrape_configs:
  # For node.json, cluster.json and alerts.yml. List the controllers, too.
  - job_name: moldau
    static_configs: &nodes
      - targets: ["moldau-1:9464", "moldau-2:9464", "moldau-3:9464"]

  # For dashboards that were made for kafka_exporter. They expect one instance that reports the whole
  # cluster. No two nodes report the same series, so all nodes can have the same instance label.
  - job_name: kafka-exporter
    metrics_path: /metrics/kafka-exporter
    static_configs: *nodes
    metric_relabel_configs:
      - {target_label: instance, replacement: moldau}

  # For Confluent's dashboards.
  - job_name: kafka-broker
    metrics_path: /metrics/confluent
    static_configs: *nodes
    relabel_configs:
      - {target_label: env, replacement: production}

  # Confluent's dashboards read the controllers' metrics from a second job. List the nodes that are
  # controllers. The job keeps only these metrics, because a panel would count others twice.
  - job_name: kafka-controller
    metrics_path: /metrics/confluent
    static_configs: *nodes
    relabel_configs:
      - {target_label: env, replacement: production}
    metric_relabel_configs:
      - {source_labels: [__name__], regex: "(kafka_controller|kafka_server_raft|process)_.*", action: keep}
