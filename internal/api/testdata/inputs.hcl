blob {
  url = "file:///blobs"
}

videos {
  model "plain" {
    template    = "wan"
    sizes       = ["832x480", "480x832"]
    seconds     = [2, 4]
    fps         = 16
    steps       = 30
    takes_image = true
    measured "832x480" {
      seconds = 2
      took    = { "1" = "10s" }
    }
    tier "production" { within = "1m" }
  }

  model "ltx" {
    template     = "ltx"
    sizes        = ["832x480", "480x832", "512x512"]
    seconds      = [2, 5]
    fps          = [24, 16]
    frame_counts = "8n+1"
    steps        = 20
    takes_image  = true
    max_prompt   = 100

    input "guidance_scale" {
      type    = "number"
      min     = 1
      max     = 10
      default = 4
    }
    input "num_inference_steps" {
      type  = "integer"
      max   = 60
      param = "steps"
    }
    input "lora" {
      type    = "choice"
      choices = ["anime", "film"]
    }
    input "upscale" {
      type = "boolean"
      work = { "true" = 3 }
    }
    input "passes" {
      type    = "integer"
      min     = 1
      max     = 8
      default = 2
      work    = "proportional"
    }
    input "last_frame" { type = "image" }
    input "audio_prompt" {
      type  = "text"
      param = "audio"
    }

    # A frame takes a second on one GPU.
    measured "832x480" {
      seconds = 2
      took    = { "1" = "48s", "4" = "24s" }
    }
    tier "production" {
      within = "1m"
      price  = "0.01"
    }
  }

  model "acme/i2v" {
    template       = "wan"
    sizes          = ["832x480"]
    seconds        = [2]
    fps            = 16
    steps          = 30
    requires_image = true
    strict         = true
    input "motion" {
      type     = "choice"
      choices  = ["slow", "fast"]
      required = true
    }
    measured "832x480" {
      seconds = 2
      took    = { "1" = "10s" }
    }
    tier "production" { within = "1m" }
  }
}
