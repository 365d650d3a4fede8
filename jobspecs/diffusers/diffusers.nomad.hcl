# The template of the runner for diffusers video models. Install gangrun[diffusers] in /opt/gangrun on every GPU node, and
# register the template once:
#
#   nomad job run jobspecs/diffusers/diffusers.nomad.hcl
#
# docs/reference/diffusers.md lists the settings. Set them with, for example, -var 'env={GANGRUN_DEVICE="cpu"}'.
#
# Each GPU holds the whole model, about 69 GB for Wan 2.2 A14B. A lane also keeps a copy of each of its models in host RAM, so
# that it can switch between them without loading. By default a lane has 128 GiB: 56 for the ranks, and 72 for models, which
# holds one A14B. A lane with all GPUs of a larger node takes half of the node's memory, and the increase is for models. On a
# node with 1 TiB, it holds six A14B.
#
# If the nodes have less than 128 GiB, lanes have less memory for models. With less than 56 GiB, use for example -var memory=32768.

variable "command" {
  type        = string
  default     = "/opt/gangrun/bin/gangrun-diffusers"
  description = "The runner, at the same path on every node."
}

variable "args" {
  type        = list(string)
  default     = []
  description = "The arguments of command, such as the script of a custom runner."
}

variable "model" {
  type        = string
  default     = "Wan-AI/Wan2.2-T2V-A14B-Diffusers"
  description = "The weights, unless they are in gangd's model registry: a directory on every node, or a name that diffusers downloads."
}

variable "model_names" {
  type        = string
  default     = "diffusers"
  description = "The names by which gangs request model, separated by commas. Others must be in the registry. A gang's default is the job's name."
}

variable "env" {
  type        = map(string)
  default     = {}
  description = "More environment variables for the ranks, such as GANGRUN_DEVICE, GANGRUN_COMPILE, HF_HOME or NCCL_SOCKET_IFNAME."
}

variable "memory" {
  type        = number
  default     = 131072
  description = "MiB of host RAM for all ranks of a lane together, park_memory included."
}

variable "park_memory" {
  type        = string
  default     = "auto"
  description = "The part of memory that holds models, the active one included, such as 200GiB. A14B needs 65 GiB. Empty disables parking."
}

variable "node_memory_percent" {
  type        = number
  default     = 50
  description = "The part of a node's free memory to which a lane with all of its GPUs grows. 0 gives all lanes a fixed size."
}

variable "stop_timeout" {
  type        = string
  default     = "15s"
  description = "The time from a stop until the ranks are killed, and their models lost. Allow for the kernels that are queued: about 4 s for A14B on one H100."
}

variable "datacenters" {
  type    = list(string)
  default = ["*"]
}

variable "user" {
  type        = string
  default     = ""
  description = "An account on the nodes that runs the ranks. If empty, gangd's unprivileged service user does."
}

locals {
  # 72 GiB, or the same fraction of a smaller lane.
  default_park_memory = format("%dMiB", floor(min(var.memory, 131072) * 72 / 128))
  park_memory         = var.park_memory == "auto" ? local.default_park_memory : var.park_memory
}

job "diffusers" {
  type        = "batch"
  datacenters = var.datacenters

  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
  }

  meta {
    # Wan 2.2 at 720p, with 81 frames and 40 steps, on eight H100.
    gangd_estimate = "160s"

    gangd_node_memory_percent = var.node_memory_percent
  }

  group "member" {
    # gangd decides what happens after a failure: Nomad must not start a member by itself.
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }

    task "runner" {
      driver = "gang"
      user   = var.user
      env    = merge({ GANGRUN_MODEL = var.model, GANGRUN_MODEL_NAMES = var.model_names, PYTHONUNBUFFERED = "1" }, var.env)

      config {
        command       = var.command
        args          = var.args
        processes     = "gpu"
        ready_timeout = "15m" # A14B reads about 120 GB from disk
        stop_timeout  = var.stop_timeout
        park_memory   = local.park_memory == "" ? null : local.park_memory
        run_as        = var.user == "" ? "service" : ""
      }

      # For all ranks of a member together.
      resources {
        cpu    = 8000
        memory = var.memory
      }
    }
  }
}
