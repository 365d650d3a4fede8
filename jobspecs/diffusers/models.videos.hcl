# Agent configuration that offers each kind of gangrun.diffusers.tiny_model at /v1/videos. Push each directory under the name of
# its kind. The times are nominal.
videos {
  model "wan-lora" {
    description  = "Tiny Wan with LoRAs and a step cache"
    template     = "diffusers"
    weights      = "wan-lora"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "4n+1"
    steps        = 8
    params       = { step_cache = "first_block threshold=0.05" }

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }
    # Only lightning has a file for each expert. Videos with the others carry a generation_warning.
    input "lora" {
      type    = "choice"
      choices = ["anime", "film", "lightning"]
    }
    input "lora_scale" {
      type = "number"
      min  = 0
      max  = 2
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "wan-ti2v" {
    description  = "Tiny Wan 2.2 TI2V"
    template     = "diffusers"
    weights      = "wan-ti2v"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "4n+1"
    steps        = 8
    takes_image  = true

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 100
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "ltx" {
    description  = "Tiny LTX-Video"
    template     = "diffusers"
    weights      = "ltx"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "8n+1"
    steps        = 8
    takes_image  = true

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "ltx-two-stage" {
    description  = "Tiny LTX-Video on two GPUs, refined after upsampling"
    template     = "diffusers"
    weights      = "ltx-two-stage"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "8n+1"
    steps        = 8
    takes_image  = true
    params       = { two_stage = true }

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }
    input "last_frame" {
      type = "image"
    }

    measured "64x64" {
      seconds = 2
      took    = { "2" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "ltx2" {
    description  = "Tiny LTX-2, with sound"
    template     = "diffusers"
    weights      = "ltx2"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "8n+1"
    steps        = 8
    takes_image  = true

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "hunyuan" {
    description  = "Tiny HunyuanVideo"
    template     = "diffusers"
    weights      = "hunyuan"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "4n+1"
    steps        = 8

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "cogvideox" {
    description  = "Tiny CogVideoX"
    template     = "diffusers"
    weights      = "cogvideox"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "8n+1"
    steps        = 8

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }

  model "skyreels" {
    description  = "Tiny SkyReels V2, generated in chunks"
    template     = "diffusers"
    weights      = "skyreels"
    sizes        = ["64x64", "128x64"]
    seconds      = [2, 1]
    fps          = 8
    frame_counts = "4n+1"
    steps        = 8
    params       = { base_num_frames = 9, overlap_history = 5 }

    checkpoint {}

    input "num_inference_steps" {
      type  = "integer"
      min   = 2
      max   = 1000
      param = "steps"
    }
    input "guidance_scale" {
      type = "number"
      min  = 1
      max  = 10
    }

    measured "64x64" {
      seconds = 2
      took    = { "1" = "3s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "1m"
      price  = "0.001"
    }
  }
}
