# Runs the shell script in a gang's args. Its results do not depend on ffmpeg or the CPU architecture.
job "script" {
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
    ephemeral_disk {
      size = 20
    }

    task "runner" {
      driver = "gang"
      user   = "nobody"

      config {
        protocol          = "none"
        command           = "/bin/sh"
        allow_overrides   = ["args", "env", "files"]
        checkpoint_settle = "100ms"
        kill_grace        = "1s"
      }
      resources {
        cpu    = 100
        memory = 128
      }
      logs {
        max_files     = 2
        max_file_size = 2
      }
    }
  }
}
