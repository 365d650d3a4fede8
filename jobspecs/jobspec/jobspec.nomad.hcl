# The template that runs ordinary Nomad jobs as gangs. Registering it is the operator's opt-in:
# tenants can then run any program, each as its own Unix user. See docs/jobspecs.md.
#
#   nomad job run jobspecs/jobspec/jobspec.nomad.hcl

job "jobspec" {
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

    task "job" {
      driver = "gang"

      config {
        command           = "/bin/true" # every job has its own
        protocol          = "none"
        run_as            = "tenant"
        checkpoint_layout = "merged"
        ready_timeout     = "30m"

        allow_overrides = [
          "command", "args", "env", "files", "image", "processes",
          "cpu", "memory", "constraints", "volumes", "ports",
        ]

        env {
          PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        }
      }

      # For jobs that set none.
      resources {
        cpu    = 100
        memory = 4096
      }
    }
  }
}
