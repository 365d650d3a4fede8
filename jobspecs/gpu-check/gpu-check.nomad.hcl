# A health check for quarantined GPUs. Register it, and add to gangd's configuration:
#
#   health_check { template = "gpu-check" }
#
# gangd runs a copy on the GPU's node, with that GPU reserved. Exit code 0 ends the quarantine.
# Any other but 126 and 127 confirms it.

variable "script" {
  description = "Shell command that tests the GPU named by GANGD_GPU_UUID."
  type        = string
}

variable "user" {
  description = "The user that runs the script. If empty, that of the Nomad client."
  type        = string
  default     = "nobody"
}

job "gpu-check" {
  type = "batch"

  parameterized {}

  group "check" {
    task "check" {
      driver = "raw_exec"
      user   = var.user

      config {
        command = "/bin/sh"
        args    = ["-c", var.script]
      }

      resources {
        cpu    = 500
        memory = 1024
      }
    }
  }
}
