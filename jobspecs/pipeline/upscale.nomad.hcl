# A plain command that joins the videos of its input "clips" and enlarges them. It stands in for
# a super-resolution model, and needs ffmpeg on the nodes. See docs/guides/pipelines.md.

job "upscale" {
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

    task "upscale" {
      driver = "gang"

      config {
        run_as    = "service"
        protocol  = "none"
        processes = "node"
        command   = "/bin/sh"
        args = ["-ec", <<-SCRIPT
          cd "$GANGD_INPUT_DIR"
          find clips -type f | sort -V | sed 's/^/file /' > playlist
          ffmpeg -nostdin -loglevel error -f concat -i playlist -vf scale=2*iw:2*ih:flags=lanczos \
            -threads 2 -pix_fmt yuv420p "$GANGD_OUTPUT_DIR/film.mp4"
        SCRIPT
        ]
      }

      resources {
        cpu    = 100
        memory = 512
      }

      logs {
        max_files     = 2
        max_file_size = 2
      }
    }
  }
}
