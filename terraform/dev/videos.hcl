
# The receivers of a development cluster are on the same machine.
webhooks {
  private_addresses = true
  plain_http        = true
}

# What may be asked for at /v1/videos. The reference runner makes small videos without a GPU.
videos {
  default = "ddim"
  aliases = { ddim = "ddim-1" }

  model "ddim-1" {
    description = "Shapes that move through simple scenes: gangd's reference runner"
    template    = "ddim"
    sizes       = ["640x360", "1280x720", "320x180", "360x640"]
    seconds     = [2, 4, 8]
    fps         = [20, 16]
    steps       = 30
    takes_image = true

    input "num_inference_steps" {
      description = "Denoising steps"
      type        = "integer"
      min         = 4
      max         = 100
      param       = "steps"
    }
    input "sampler" {
      description = "The solver; the SDE variant adds noise at each step"
      type        = "choice"
      choices     = ["dpmpp_2m", "dpmpp_2m_sde"]
    }

    checkpoint {}

    measured "640x360" {
      seconds = 2
      took    = { "1" = "8s", "2" = "6s", "4" = "5s", "8" = "4s" }
    }
    tier "production" {
      within = "6s"
      price  = "0.0005"
    }
    tier "interactive" {
      within   = "5s"
      price    = "0.001"
      deadline = "1h"
    }
  }
}
