# Only what is required, which shows the defaults.
name = "agent-1"

blob {
  url = "file:///var/lib/gangd/blobs"
}

tenant "acme" {}

organization "research" {}

required_check {}

pool "h100" {
  gpu          = "H100-80GB"
  max          = 16
  hourly_price = 55
}

videos {
  model "wan" {
    template = "wan"
    sizes    = ["832x480"]
    seconds  = [5]
    fps      = 16
    steps    = 40

    measured "832x480" {
      seconds = 5
      took    = { "1" = "327s" }
    }
    tier "production" {
      within = "10m"
      price  = "0.0008"
    }
  }
}
