variable "command" {
  type        = string
  default     = "gangd-ddim"
  description = "The runner: a name on the PATH of the Nomad clients, or a path."
}

variable "args" {
  type        = list(string)
  default     = []
  description = "Flags of the runner, as in [\"-load\", \"5s\"]."
}

variable "datacenters" {
  type    = list(string)
  default = ["*"]
}

job "together" {
  type        = "batch"
  datacenters = var.datacenters

  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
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

    # Nomad wants more room than the logs below can take.
    ephemeral_disk {
      size = 20
    }

    task "runner" {
      driver = "gang"

      config {
        command   = var.command
        args      = var.args
        processes = "gpu"

        load_together = true
      }

      # For all ranks of a member together: 8 of them take 1.3 GiB for 8 s of 1280x720.
      resources {
        cpu    = 100
        memory = 2048
      }

      logs {
        max_files     = 2
        max_file_size = 2
      }
    }
  }
}
