gang "finetune" {
  template      = "finetune"
  tier          = "background"
  gpus          = 4
  gpus_per_node = 2
  estimate      = "2m"

  checkpoint {
    every = "30s"
  }

  params = {
    strategy     = "fsdp"
    steps        = 200
    step_seconds = 0.5
  }
}
