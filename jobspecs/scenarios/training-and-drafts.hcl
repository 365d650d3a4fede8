# A week of training on the whole cluster, beside hourly drafts. A checkpoint of 200 GB takes 67 s
# to write to disk, and 400 s to upload.

cluster {
  node "n" { count = 8 }
}

checkpoints {
  disk_mbit  = 24000 # 3 GB/s
  store_mbit = 4000  # 0.5 GB/s
}

gang "training" {
  tier            = "background"
  gpus            = 64
  duration        = "7d"
  checkpoint_size = "190735MiB" # 200 GB
  checkpoint {}
}

gang "draft" {
  tier     = "interactive"
  gpus     = 8
  duration = "30s"
  at       = "1h"
  every    = "1h"
  count    = 167
}
