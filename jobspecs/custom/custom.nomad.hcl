# A template for gangs that bring their own command. Each tenant runs as its own Unix user.
# It needs Nomad clients that run as root. `gangd dev` registers it. See docs/operate/templates.md.
#
#   nomad job run jobspecs/custom/custom.nomad.hcl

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

job "custom" {
  type        = "batch"
  datacenters = ["*"]

  meta {
    gangd_cpu_per_gpu    = var.cpu_per_gpu
    gangd_memory_per_gpu = var.memory_per_gpu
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

    task "custom" {
      driver = "gang"

      config {
        command         = "/bin/sh"
        args            = ["-c", "id"]
        protocol        = "none"
        run_as          = "tenant"
        allow_overrides = ["command", "args", "env", "files", "cpu", "memory"]

        env {
          PATH = "/usr/local/bin:/usr/bin:/bin"
        }
      }

      # The minimum. The amounts per GPU in meta raise it.
      resources {
        cpu    = 100
        memory = 256
      }
    }
  }
}
