# The template of vLLM-Omni. Edit vllm-omni.toml, and run this in its directory. See docs/guides/engines.md.
#
#   nomad job run vllm-omni.nomad.hcl

variable "adapter" {
  default     = "/opt/gangrun/bin/gangrun-engine"
  description = "The path of gangrun-engine on the GPU nodes."
}

variable "config" {
  default     = "vllm-omni.toml"
  description = "The engine's configuration, which is copied into the job."
}

variable "stop_timeout" {
  default     = "5s"
  description = "The time from a stop until the engine is killed. The engine cannot confirm an abort, so the video must finish in this time."
}

variable "memory" {
  type        = number
  default     = 262144
  description = "MiB of host RAM for the engine and its workers."
}

variable "user" {
  type        = string
  default     = ""
  description = "An account on the nodes that runs the ranks. If empty, gangd's unprivileged service user does."
}

job "vllm-omni" {
  type = "batch"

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

      resources {
        cpu    = 8000
        memory = var.memory
      }
    }
  }
}
