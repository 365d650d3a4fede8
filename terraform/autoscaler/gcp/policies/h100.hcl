# Not tested on Google Cloud: only checked against the documentation and source of the gce-mig target.
# Copy this file for each pool, spot or on-demand.
scaling "h100" {
  enabled = true
  type    = "cluster"
  min     = 0
  max     = 64 # the pool's max

  policy {
    # gangd prevents flapping itself. A cooldown only delays the next order, but "0s" means five minutes.
    cooldown            = "1s"
    evaluation_interval = "10s"
    on_check_error      = "fail"

    check "wanted" {
      source = "gangd"
      query  = "h100" # the pool's name

      strategy "pass-through" {}
    }

    target "gce-mig" {
      project  = "example-project"
      zone     = "us-central1-a"
      mig_name = "gangd-h100"

      node_class               = "h100"
      node_selector_strategy   = "empty_ignore_system"
      node_drain_deadline      = "15m"
      node_purge               = "true"
      node_filter_ignore_init  = "true"
      node_filter_ignore_drain = "true"
    }
  }
}
