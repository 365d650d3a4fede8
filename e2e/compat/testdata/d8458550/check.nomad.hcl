# A required check that a whole node passes, and a single GPU fails.
job "check" {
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
        protocol  = "none"
        processes = "node"
        command   = "/bin/sh"
        args      = ["-c", "test $GANGD_GPUS -gt 1"]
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
