# A template for MPI programs. See docs/mpi.md.
#
#   nomad job run -var prefix=/opt/openmpi jobspecs/mpi/mpi.nomad.hcl

variable "prefix" {
  description = "Where Open MPI is installed on every node."
  default     = "/usr"
}

job "mpi" {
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

    task "mpi" {
      driver = "gang"

      config {
        command         = "${var.prefix}/bin/mpirun"
        args            = ["--version"]
        protocol        = "none"
        processes       = "node"
        run_as          = "tenant"
        allow_overrides = ["command", "args", "env", "files"]

        env {
          PATH = "${var.prefix}/bin:/usr/local/bin:/usr/bin:/bin"
        }
      }

      resources {
        cpu    = 100
        memory = 4096
      }
    }
  }
}
