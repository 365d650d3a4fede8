# The template of ComfyUI. Edit comfyui.toml, and run this in its directory. See docs/guides/engines.md.
#
#   nomad job run comfyui.nomad.hcl

variable "adapter" {
  default     = "/opt/gangrun/bin/gangrun-engine"
  description = "The path of gangrun-engine on the GPU nodes."
}

variable "config" {
  default     = "comfyui.toml"
  description = "The engine's configuration, which is copied into the job."
}

variable "workflow" {
  default     = "workflow.json"
  description = "The workflow, which is copied into the job as workflow.json."
}

variable "stop_timeout" {
  default     = "30s"
  description = "The time from a stop until the engine is killed. Allow one step, or decoding."
}

variable "memory" {
  type        = number
  default     = 65536
  description = "MiB of host RAM for the engine and its workers."
}

variable "user" {
  type        = string
  default     = ""
  description = "An account on the nodes that runs the ranks. If empty, gangd's unprivileged service user does."
}

job "comfyui" {
  type = "batch"

  meta {
    gangd_max_gpus = "1"
  }

  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
  }

  group "member" {
    # gangd handles failures.
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }

    task "engine" {
      driver = "gang"
      user   = var.user

      config {
        command         = var.adapter
        args            = ["${NOMAD_TASK_DIR}/engine.toml"]
        processes       = "node"
        private_network = true
        ready_timeout   = "20m"
        stop_timeout    = var.stop_timeout
        run_as          = var.user == "" ? "service" : ""
      }

      template {
        data        = file(var.config)
        destination = "local/engine.toml"
      }
      template {
        data        = file(var.workflow)
        destination = "local/workflow.json"
      }

      resources {
        cpu    = 8000
        memory = var.memory
      }
    }
  }
}
