# The template of gangd's reference runner. Register it once:
#
#   nomad job run jobspecs/ddim/ddim.nomad.hcl
#
# gangd derives a job from it for each lane, pinned to a node and to GPUs, and dispatches that. This one never runs.
#
# Rank 0 writes thumbnail.png and video.mp4 (H.264), or video.gif without ffmpeg and libx264. `gangd-ddim -h` lists the flags.
#
#   param                    default     meaning
#   prompt, negative_prompt  ""          Up to 4096 bytes each. Known words select the shape, color, motion, scene and light.
#   seed, steps              0, 30       1 to 1000 steps.
#   sampler, eta             dpmpp_2m, 1 Or dpmpp_2m_sde, whose added noise eta scales, from 0 to 4.
#   width, height            640, 360    Even, from 64 to 1920.
#   frames, fps              40, 20      From one frame per rank to 512; from 1 to 60.
#   clips                    16          How many of the likeliest clips to use. Fewer start faster.
#   step_ms                  0           The minimum duration of a step.
#   verify_every             0           Each rank repeats every Nth step of its predecessor, and the last, and compares all bits.
#                                        A third rank decides a mismatch (corrupt). Two ranks report disputed; one cannot verify.
#
# The input "image" is a JPEG, PNG, WebP or GIF of up to 25 megapixels, whose center becomes the first frame. An unknown param
# or an invalid image is bad_params. The retryable error classes are peer_lost, corrupt, disputed and write_failed.
#
# A prompt or negative prompt without a known word gets the notice input_ignored, and so does eta with dpmpp_2m. The samplers
# converge on one of a few clips, so steps, sampler, eta and clips change the computation, but often not the video.
#
# A fault is a param such as exit = { rank = 3, step = 5, code = 9 }. It selects a rank, a gpu UUID or all = true, and begins
# after `step` completed steps (default 0), in the given `attempt` (default: all).
#
#   fault   the rank
#   fail    reports an error with `class`, `retryable` and `message`
#   exit    exits with `code`
#   hang    stops, and ignores cancellation
#   leak    keeps `mb` MiB more
#   fork    leaves a detached process for 10 minutes
#   flood   logs `mb` MiB a second
#   babble  floods its keeper with messages
#   slow    takes `ms` longer per step
#   nan     has non-finite latents, reports them at each step, and fails with not_finite at the end
#   wrong   flips a bit per step, which only verify_every finds; with reduced = true, its CRC differs
#   lie     reports being `steps` ahead
#   black   renders its frames black
#
# Without parking, a pushed model can have faults too, in its file faults.json. If that file is not JSON, the load fails.
#
# With -var park_mib=64, the runner parks simulated models. It accepts any name, and all give the same videos.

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

variable "park_mib" {
  type        = number
  default     = 0
  description = "MiB of host RAM that each lane gets in addition, as its park_memory. 0 disables parking."
}

variable "datacenters" {
  type    = list(string)
  default = ["*"]
}

job "ddim" {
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
        run_as    = "service"

        park_memory = var.park_mib == 0 ? null : format("%dMiB", var.park_mib)
      }

      # For all ranks of a member together: 8 of them take 1.3 GiB for 8 s of 1280x720.
      resources {
        cpu    = 100
        memory = 2048 + var.park_mib
      }

      logs {
        max_files     = 2
        max_file_size = 2
      }
    }
  }
}
