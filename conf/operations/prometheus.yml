# Example Prometheus configuration that scrapes a broker and its followers.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: triplewire
    metrics_path: /metrics
    static_configs:
      - targets: ["127.0.0.1:8000"]

  # A broker with security.enabled shows /metrics to clients with the scope admin. Register one first:
  #   triplewire register --url https://broker.example:8443 --identity prometheus
  # give it `scopes = ["admin"]` in the permissions, and put its secret into a file that only Prometheus reads.
  #
  # - job_name: triplewire-secure
  #   scheme: https
  #   tls_config:
  #     ca_file: /etc/prometheus/triplewire-ca.pem
  #   oauth2:
  #     client_id: prometheus
  #     client_secret_file: /etc/prometheus/triplewire-secret
  #     token_url: https://broker.example:8443/oauth/token
  #     tls_config:
  #       ca_file: /etc/prometheus/triplewire-ca.pem
  #   static_configs:
  #     - targets: ["broker.example:8443"]
