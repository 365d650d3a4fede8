# Values other than the defaults, which show how units are read.
name      = "agent-2"
log_level = "debug"
log_json  = true

http {
  address   = "0.0.0.0:8750"
  advertise = "192.0.2.1:8750"
}
link {
  address   = "0.0.0.0:8751"
  advertise = "192.0.2.1:8751"
}
consul {
  address = "https://consul.example:8501"
  prefix  = "ml/gangd"
}
nomad {
  address   = "https://nomad.example:4646"
  namespace = "ml"
  node_pool = "gpu"
}
blob {
  url            = "s3://gangd?region=us-east-1"
  outage_timeout = "90m"
}
auth {
  operator_token_file = "/etc/gangd/operator.token"
}
tls {
  cert_file    = "/etc/gangd/agent.pem"
  key_file     = "/etc/gangd/agent.key"
  ca_file      = "/etc/gangd/ca.pem"
  node_ca_file = "/etc/gangd/node-ca.pem"
}
audit {
  path = "/var/log/gangd/audit.jsonl"
}
health_check {
  template = "gpu-check"
  interval = "30m"
}
topology {
  levels      = ["pod", "rack"]
  meta_prefix = "net_"
  require     = "pod"
}
start {
  ready_timeout = "3m"
  lane_idle     = "90s"
}
limits {
  queue                 = 5000
  lanes_opening         = 8
  submissions_in_flight = 64
  uploads_per_day       = "20GiB"
}
retention {
  gangs     = "720h"
  logs      = "72h"
  artifacts = true
}
weights {
  origin_readers      = 2
  fanout              = 3
  bandwidth_mbit      = 25000
  busy_bandwidth_mbit = 5000
  mirror              = "http://mirror.example:8080"
}
fairness {
  half_life                   = "6h"
  flood_limit                 = "8m"
  preemption_plans_per_minute = 12
}
tier "batch" {
  priority    = 150
  preempts    = ["background"]
  grace       = "45s"
  protected   = "5m"
  min_share   = 0.1
  target_wait = "20m"
}
tenant "acme" {
  weight     = 2.5
  guaranteed = 8
  max_gpus   = 64
}
model "wan" {
  load     = "40s"
  wake     = "3s"
  min_warm = 2
  speed    = { "A100-80GB" = 0.4 }
}
pool "spot" {
  node_class   = "gpu-spot"
  datacenter   = "east"
  gpu          = "L40S"
  gpu_memory   = "48GB"
  gpus         = 4
  cpu          = 96000
  memory       = "2TiB"
  fanout       = { rack = 16, pod = 8 }
  min          = 1
  max          = 64
  hourly_price = 22.5
  spot         = true
  boot_time    = "4m"
  boot_timeout = "9m"
}
autoscaling {
  max_hourly_cost  = 2000
  max_spot_share   = 0.7
  scale_down_delay = "7m"
}
