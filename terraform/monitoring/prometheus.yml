# Scrapes one gangd cluster. Create the token with:
#
#   gangd token create -role viewer -name prometheus -out prometheus.token
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job per cluster, with a name that starts with "gangd".
  - job_name: gangd
    authorization:
      credentials_file: prometheus.token
    # With TLS:
    # scheme: https
    # tls_config:
    #   ca_file: ca.pem
    static_configs:
      # List every agent, not a load balancer.
      - targets: ["127.0.0.1:4750"]
