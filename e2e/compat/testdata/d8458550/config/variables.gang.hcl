variable "gpus" {
  type    = number
  default = 8
}

locals {
  prompt = upper("${var.gpus} boats")
}

gang "minimal" {
  template = "ddim"
  gpus     = 1
}

gang "custom" {
  template       = "pytorch"
  gpus           = var.gpus * 2
  gpus_per_node  = 4
  gpu            = "H100-80GB"
  gpu_memory     = "60GiB"
  tier           = "background"
  tenant         = "acme"
  model          = "wan@3f9c"
  estimate       = "90m"
  max_run        = "12h"
  infra_retries  = 7
  preemptible    = false
  reuse          = "never"
  start_timeout  = "20m"
  step_timeout   = "2m"
  finish_timeout = "25m"
  array          = "0-30:10%2"
  after          = ["minimal"]
  after_any      = ["earlier-k3v9qd2m"]
  inputs         = { cover = "minimal.thumbnail" }
  command        = "python3"
  args           = ["train.py", "--out", "$${GANGD_OUTPUT_DIR}"]
  env            = { NCCL_DEBUG = "INFO" }
  params         = { prompt = local.prompt, seed = "$${GANGD_ARRAY_INDEX}" }

  topology {
    require = "spine"
    segment = 2
  }
  checkpoint {
    every         = "10m"
    cost          = "20s"
    restore       = "30s"
    stall_timeout = "5m"
    retain        = "72h"
  }
}

gang "elastic" {
  template = "ddim"
  gpus     = 8
  elastic  = { "8" = "110s", "16" = "60s" }

  checkpoint {}
}
