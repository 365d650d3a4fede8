# Half of the GPUs are the share of background. Its elastic gang has all of them, and
# can go on with half: a gang that needs all is wider than that share, and preempts it.
cluster {
  node "n" {}
}
tier "background" {
  min_share = 0.5
}
gang "low" {
  tier     = "background"
  gpus     = 8
  duration = "100s"
  elastic  = { "4" = "200s", "8" = "100s" }
  checkpoint {
    cost = "1s"
  }
}
gang "high" {
  at       = "10s"
  gpus     = 8
  duration = "20s"
}
