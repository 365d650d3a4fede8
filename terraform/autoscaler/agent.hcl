# Nomad Autoscaler 0.5.0 for gangd. Adapt the addresses and paths, and add the files of one cloud:
#
#   nomad-autoscaler agent -config agent.hcl -config aws/target.hcl -policy-dir aws/policies
#
# Nomad's address, token and certificates come from NOMAD_ADDR, NOMAD_TOKEN and the related variables.

# Contains gangd-autoscaler.
plugin_dir = "/opt/nomad-autoscaler/plugins"

policy {
  source "nomad" {
    enabled = false
  }
}

apm "gangd" {
  driver = "gangd-autoscaler"

  config = {
    address    = "https://gangd-0.example.com:4750,https://gangd-1.example.com:4750"
    ca_cert    = "/etc/nomad-autoscaler/gangd-ca.pem"
    token_file = "/etc/nomad-autoscaler/gangd.token"

    # Required: a proxy for Nomad that protects nodes with files to upload. Its directory must belong to the Autoscaler, with mode 0700.
    guard_socket = "/opt/nomad-autoscaler/run/guard.sock"
  }
}
