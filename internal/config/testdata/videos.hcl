# Videos: what may be asked for at /v1/videos. Put it beside agent.hcl. Where it says "default", the value is
# what holds without the line.

videos {
  default    = "wan"                       # a model or an alias; default: the first model
  aliases    = { wan = "wan-2.2.1" }       # names that may stand for another model tomorrow
  currency   = "USD"                       # default
  moderation = "/etc/gangd/moderation.hcl" # default: no policy

  # An HTTP service in the shape of OpenAI's moderation endpoint; default: none is asked.
  classifier {
    url        = "https://api.openai.com/v1/moderations"
    token_file = "/etc/gangd/classifier.token"
    model      = "omni-moderation-latest"
    thresholds = { violence = 0.8 }
    timeout    = "20s" # default
    at_once    = 64    # default; questions at one time: a prompt is one, and each frame
  }
  moderation_wait = "15m" # default

  keep             = "720h" # default; "0s": for good
  charge_cancelled = false  # default
  max_live         = 100000 # default
  max_ended        = 10000  # default

  public_url = "https://videos.example.com" # the base of urls; default: the address of each request
  # With an s3:// blob store, presigned_urls = "15m" makes urls lead to S3 instead.

  # Web pages that may call the video API; default: CORS is disabled.
  cors {
    origins = ["https://app.example"]
  }

  # What each tenant may have that has no block of its own; default: no limits.
  limits {
    per_minute    = 60
    live          = 1000
    spend_per_day = "100"
  }

  model "wan-2.2.1" {
    description = "Wan 2.2, 14 billion parameters: text to video"
    template    = "wan"
    weights     = "wan-2.2-t2v-a14b" # default: the template's name
    sizes       = ["1280x720", "832x480"]
    seconds     = [5, 10]
    fps         = 16
    steps       = 40
    max_prompt  = 4096  # default; bytes
    takes_image = false # default
    gpu         = "H100-80GB"
    gpu_memory  = "70GiB"
    require     = "leaf"
    reuse       = "never" # default: "any"
    params      = { guidance_scale = 4.0 }

    checkpoint {
      every = "30s"
    }

    measured "1280x720" {
      seconds = 5
      took    = { "1" = "1041s", "4" = "289s", "8" = "155s" }
    }
    measured "832x480" {
      seconds = 5
      took    = { "1" = "327s", "4" = "92s", "8" = "52s" }
    }

    tier "interactive" {
      within   = "60s"
      price    = "0.0012"
      deadline = "10m"
    }
    tier "production" {
      within = "10m"
      price  = "0.0008"
    }
  }
}

tenant "acme" {
  videos {
    live                = 5000
    active              = 50
    gpu_seconds_per_day = 500000
    spend_per_day       = "250"
  }
}
