# Added to the agent's configuration when the fixtures are recorded and restored. Nothing in them may expire.
retention {
  gangs = "0s"
}

videos {
  keep      = "0s"
  max_ended = 2

  webhooks {
    private_addresses = true
    plain_http        = true
  }

  model "ddim-1" {
    template = "ddim"
    sizes    = ["64x64"]
    seconds  = [1]
    fps      = 8
    steps    = 10
    params   = { clips = 2 }

    measured "64x64" {
      seconds = 1
      took    = { "1" = "2s" }
    }
    tier "production" {
      within = "6s"
      price  = "0.0005"
    }
  }
}
