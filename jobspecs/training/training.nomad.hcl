# A template for gangs that bring their own training script, such as a Lightning or Hugging Face Trainer one.
# Each tenant has its own Unix user. With -var user=NAME, gangs can read each other's files.
# It needs Nomad clients that run as root. See docs/guides/training.md.
#
#   nomad job run -var python=/opt/venv/bin/python jobspecs/training/training.nomad.hcl

variable "python" {
  type        = string
  description = "A Python interpreter with the training framework, at the same path on every node."
}

variable "user" {
  type        = string
  default     = ""
  description = "The unprivileged user that runs the scripts, and nothing else. If empty, each tenant has its own."
}

variable "interface" {
  type        = string
  default     = ""
  description = "The network interface between nodes. If empty, gloo uses the one with the node's address, and NCCL chooses."
}

variable "memory" {
  type        = number
  default     = 0
  description = "MiB for all ranks of a member together, in place of memory_per_gpu."
}

variable "cpu_per_gpu" {
  type        = number
  default     = 2000
  description = "MHz for each GPU of a member."
}

variable "memory_per_gpu" {
  type        = number
  default     = 14336
  description = "MiB of host memory for each GPU of a member."
}

job "training" {
  type        = "batch"
  datacenters = ["*"]

  meta {
    gangd_cpu_per_gpu    = var.cpu_per_gpu
    gangd_memory_per_gpu = var.memory > 0 ? 0 : var.memory_per_gpu
  }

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
        allow_overrides = ["command", "args", "env", "files", "cpu", "memory"]

        # Frameworks expect all ranks to see the same directory.
        checkpoint_layout = "merged"

        env = { for name in ["GLOO_SOCKET_IFNAME", "NCCL_SOCKET_IFNAME"] : name => var.interface if var.interface != "" }
      }

      # The minimum. The amounts per GPU in meta raise it.
      resources {
        cpu    = 100
        memory = var.memory > 0 ? var.memory : 256
      }
    }
  }
}
