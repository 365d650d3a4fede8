# Agent configuration that offers Wan 2.1 T2V from each engine. The times are placeholders: measure your own. Only the template
# sglang-multi-node can use more than one node. Each GPU count needs a warm engine of its own. Engines write no checkpoints.
videos {
  model "wan-sglang" {
    template = "sglang"
    weights  = "wan-1.3b"
    sizes    = ["832x480", "480x832"]
    seconds  = [5, 2]
    fps      = 16
    steps    = 30
    params   = { guidance_scale = 6 }

    measured "832x480" {
      seconds = 5
      took    = { "2" = "60s" }
    }
    tier "production" {
      within = "5m"
    }
  }

  model "wan-sglang-multi-node" {
    template = "sglang-multi-node"
    weights  = "wan-14b"
    sizes    = ["1280x720", "720x1280"]
    seconds  = [5, 2]
    fps      = 16
    steps    = 40
    params   = { guidance_scale = 5 }

    measured "1280x720" {
      seconds = 5
      took    = { "16" = "2m" }
    }
    tier "production" {
      within = "5m"
    }
  }

  model "wan-vllm-omni" {
    template = "vllm-omni"
    weights  = "wan-1.3b"
    sizes    = ["832x480", "480x832"]
    seconds  = [5, 2]
    fps      = 16
    steps    = 30
    params   = { guidance_scale = 6 }

    measured "832x480" {
      seconds = 5
      took    = { "2" = "60s" }
    }
    tier "production" {
      within = "5m"
    }
  }

  model "wan-fastvideo" {
    template = "fastvideo"
    weights  = "wan-1.3b"
    sizes    = ["832x480", "480x832"]
    seconds  = [5, 2]
    fps      = 16
    steps    = 30
    params   = { guidance_scale = 6 }

    measured "832x480" {
      seconds = 5
      took    = { "2" = "60s" }
    }
    tier "production" {
      within = "5m"
    }
  }

  model "wan-comfyui" {
    template = "comfyui"
    weights  = "wan-1.3b-comfyui"
    sizes    = ["832x480", "480x832"]
    seconds  = [5, 2]
    fps      = 16
    steps    = 30
    params   = { guidance_scale = 6 }

    measured "832x480" {
      seconds = 5
      took    = { "1" = "120s" }
    }
    tier "production" {
      within = "5m"
    }
  }
}
