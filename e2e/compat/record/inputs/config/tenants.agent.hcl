# Access control, tenant limits and video options, with values other than the defaults.
name = "agent-3"

http {
  public_url = "https://gangd.example"
}
blob {
  url = "s3://gangd?region=us-east-1"
}
auth {
  operator_token_file = "/etc/gangd/operator.token"
}
weights {
  proxy = "http://proxy.example:3128"
}
required_check {
  on       = ["fault"]
  template = "burn-in"
  interval = "25m"
}
nomad_login {
  cache_ttl = "40s"

  mapping {
    nomad_policy = "ml-research"
    tenant       = "vision"
    scope        = "gangs"
  }
  mapping {
    nomad_role = "monitoring"
    role       = "viewer"
  }
  mapping {
    management = true
    role       = "operator"
  }
}
nomad_namespace "research" {
  tenant = "vision"
}
tier "production" {
  default_max_run = "1d12h"
  max_run         = "7d"
  max_gpus        = 256
  idle_timeout    = "2h"
  lost_after      = "4m"
}
organization "research" {
  weight     = 2
  guaranteed = 16
  max_gpus   = 128

  budget {
    cost = 5000.5
  }
}
tenant_defaults {
  tiers                    = ["production", "background"]
  templates                = ["train-*"]
  models                   = ["wan"]
  idle_timeout             = "1h"
  image_registries         = ["registry.example/team/*"]
  image_credentials        = ["registry.example/team/private"]
  max_image_size           = "25GB"
  max_images               = 4
  max_constraint_sets      = 12
  max_cpu_per_gpu          = 30000
  max_memory_per_gpu       = "120GiB"
  max_non_preemptible_gpus = 0
  submissions_per_minute   = 600

  budget {
    period       = "week"
    gpu_hours    = 200
    stop_running = false
  }
}
tenant "vision" {
  organization = "research"
  user         = "5000:6000"
  tiers        = ["*"]
  idle_timeout = "0s"

  budget {}
}

videos {
  public_url     = "https://videos.example/api"
  presigned_urls = "15m"

  cors {
    origins = ["https://app.example"]
  }
  classifier {
    url        = "https://moderation.example/v1/moderations"
    thresholds = { violence = 0.8 }
  }
  model "ltx" {
    description    = "Animates an image."
    template       = "ltx"
    sizes          = ["768x512"]
    seconds        = [2]
    fps            = [24, 30]
    frame_counts   = "8n+1"
    steps          = 30
    gpus_per_node  = 2
    requires_image = true
    strict         = true
    step_timeout   = "3m"

    input "quality" {
      type    = "choice"
      choices = ["sd", "hd"]
      default = "sd"
      work    = { hd = 2 }
    }
    input "effort" {
      type  = "integer"
      param = "steps"
      min   = 10
      max   = 60
    }
    measured "768x512" {
      seconds = 2.04
      took    = { "2" = "20s" }
    }
    tier "production" {
      within = "1m"
    }
  }
}
