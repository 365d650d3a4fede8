# A template for gangs that bring their own training script, such as a Lightning or Hugging Face Trainer one.
# With -var user="" each tenant has its own Unix user. Otherwise gangs can read each other's files.
# It needs Nomad clients that run as root. See docs/guides/training.md.
#
#   nomad job run -var python=/opt/venv/bin/python jobspecs/training/training.nomad.hcl

variable "python" {
  type        = string
  description = "A Python interpreter with the training framework, at the same path on every node."
}

variable "user" {
  type        = string
  default     = "nobody"
  description = "The unprivileged user that runs the scripts. If empty, each tenant has its own."
}

variable "interface" {
  type        = string
  default     = "eth0"
  description = "The network interface between nodes; lo in the development cluster."
}

variable "memory" {
  type        = number
  default     = 4096
  description = "MiB for all ranks of a node together."
}

job "training" {
  type        = "batch"
  datacenters = ["*"]

  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
  }

  group "member" {
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }

    task "train" {
      driver = "gang"
      user   = var.user

      config {
        protocol        = "none"
        processes       = "gpu"
        run_as          = var.user == "" ? "tenant" : ""
        command         = var.python
        allow_overrides = ["args", "env", "files"]

        # Frameworks expect all ranks to see the same directory.
        checkpoint_layout = "merged"

        env {
          GLOO_SOCKET_IFNAME = var.interface
          NCCL_SOCKET_IFNAME = var.interface
        }
      }

      resources {
        cpu    = 100
        memory = var.memory
      }
    }
  }
}
