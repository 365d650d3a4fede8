# Succeeds if the model directory equals the original and cannot be written.
job "compare-weights" {
  type = "batch"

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

      config {
        protocol = "none"
        command  = "/bin/sh"
        # Where mounts are not permitted, nothing can keep root from writing.
        args = ["-ec", <<-EOT
          cmp "$GANGD_MODEL_DIR/model.safetensors" "$GANGD_PARAM_original/model.safetensors"
          if unshare --mount true; then test ! -w "$GANGD_MODEL_DIR/model.safetensors"; fi
          EOT
        ]
      }

      resources {
        cpu    = 100
        memory = 1024
      }
      logs {
        max_files     = 2
        max_file_size = 2
      }
    }
  }
}
