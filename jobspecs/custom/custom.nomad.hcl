# A template for gangs that bring their own command. Each tenant runs as its own Unix user.
# It needs Nomad clients that run as root. `gangd dev` registers it. See docs/operate/templates.md.
#
#   nomad job run jobspecs/custom/custom.nomad.hcl

job "custom" {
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

    task "custom" {
      driver = "gang"

      config {
        command         = "/bin/sh"
        args            = ["-c", "id"]
        protocol        = "none"
        run_as          = "tenant"
        allow_overrides = ["command", "args", "env", "files"]

        env {
          PATH = "/usr/local/bin:/usr/bin:/bin"
        }
      }

      resources {
        cpu    = 100
        memory = 4096
      }
    }
  }
}
