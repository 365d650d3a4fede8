# The template for `gangd run` and for ordinary Nomad jobs. Registering it is the operator's opt-in:
# tenants can then run any program, each as its own Unix user. See docs/operate/templates.md.
# The override "volumes" also lets a container bind-mount any host path that its tenant's user can open.
# Like a writable host volume, a writable bind mount makes the gang pause when it loses the leader.
#
#   nomad job run jobspecs/jobspec/jobspec.nomad.hcl

variable "program" {
  description = "Never runs, because every job has its own. If it is installed below /tmp or /var/tmp, which jobs cannot see, they see its installation."
  default     = "/bin/true"
}

variable "path" {
  description = "The PATH of jobs without an image. Put a Python environment that every node has first, as in /opt/venv/bin:/usr/bin:/bin."
  default     = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
}

variable "user" {
  description = "The unprivileged user that runs all jobs, which can then read each other's files. If empty, each tenant has its own."
  default     = ""
}

variable "volumes" {
  description = "Host volumes that jobs may mount: NAME for reading, or NAME:rw."
  type        = list(string)
  default     = []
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

job "jobspec" {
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

    task "job" {
      driver = "gang"
      user   = var.user

      config {
        command           = var.program
        protocol          = "none"
        run_as            = var.user == "" ? "tenant" : ""
        checkpoint_layout = "merged"
        ready_timeout     = "30m"
        allow_volumes     = var.volumes

        allow_overrides = [
          "command", "args", "env", "files", "image", "processes",
          "cpu", "memory", "constraints", "volumes", "ports",
        ]

        env {
          PATH = var.path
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
