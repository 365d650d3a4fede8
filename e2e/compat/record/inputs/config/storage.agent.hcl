# Shared storage, fair-share preemption and video validation, with values other than the defaults.
name = "agent-4"

blob {
  url = "s3://gangd?region=us-east-1"
}
fairness {
  reclaim     = "checkpointable"
  consolidate = false
  min_run     = "45m"
}
tier "background" {
  lost_writer_wait = "20m"
}
webhooks {
  plain_http = true
}

videos {
  max_validating  = 96
  sample_interval = "250ms"

  classifier {
    service = "gangd-moderation"
    batch   = 4
  }
  model "ltx" {
    template = "ltx"
    sizes    = ["768x512"]
    seconds  = [2]
    fps      = 24
    steps    = 30

    measured "768x512" {
      seconds = 2
      took    = { "2" = "20s" }
    }
    tier "production" {
      within = "1m"
    }
  }
}
