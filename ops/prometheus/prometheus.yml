# A scrape job to start from; the token file holds ACCESS_KEY_ID:SECRET_ACCESS_KEY of an auditor's key (docs/install.md).
# The dashboard's rates span a minute: Prometheus's own interval, a minute, would leave them empty.
global: { scrape_interval: 15s, evaluation_interval: 15s }
rule_files: [benteng.rules.yml]
scrape_configs:
  - job_name: benteng
    scheme: https
    tls_config: { ca_file: /etc/prometheus/benteng-ca.pem }
    authorization: { credentials_file: /etc/prometheus/benteng.token }
    static_configs:
      - targets: ["node-1:7401", "node-2:7401", "node-3:7401"]
