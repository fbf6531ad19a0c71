# The three jobs that alerts.yml and dashboard.json expect. Replace the targets with your nodes (`--http`), and with
# the address of `odradek lag`. With several clusters, give each target a label `cluster`.
rule_files: [alerts.yml]
scrape_configs:
  - job_name: odradek
    static_configs: [{targets: ["node1:9404", "node2:9404", "node3:9404"]}]
  - job_name: odradek-health
    metrics_path: /health/metrics
    static_configs: [{targets: ["localhost:9308"]}]
  - job_name: odradek-lag
    static_configs: [{targets: ["localhost:9308"]}]
