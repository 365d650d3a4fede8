# Added to the agent's configuration when the fixtures are recorded and restored. Nothing in them may expire.
retention {
  gangs = "0s"
  logs  = "0s"
}

organization "studio" {
  weight   = 2
  max_gpus = 2
}
tenant "billed" {
  organization = "studio"
  templates    = ["script"]
}
tenant "acme" {
  image_registries  = ["127.0.0.1:11390"]
  image_credentials = ["127.0.0.1:11390/team/*"]
}
tenant "writers" {
  private_storage = true
}
tier "writers" {
  priority         = 10
  lost_writer_wait = "unlimited"
}
nomad_namespace "gangs" {
  tenant = "acme"
}

# The recorded node joins this pool.
pool "h100" {
  gpu          = "H100-80GB"
  gpus         = 4
  min          = 1
  max          = 1
  hourly_price = 14400
  boot_time    = "1s" # below the measured one, which the API then shows
  boot_timeout = "10m"
}

# Nothing fills this pool's order.
pool "spare" {
  gpu          = "A100-80GB"
  gpus         = 1
  min          = 1
  max          = 1
  hourly_price = 2.5
  spot         = true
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

    takes_image = true

    input "clips" {
      type    = "integer"
      default = 2
    }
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
