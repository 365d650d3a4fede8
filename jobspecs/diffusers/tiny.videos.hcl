# Agent configuration that offers the model of gangrun.diffusers.tiny_model at /v1/videos, for `make demo-wan` and the
# end-to-end tests.
videos {
  model "wan-tiny" {
    description   = "Wan with tiny random weights: coloured noise"
    template      = "diffusers"
    sizes         = ["48x48", "160x90"]
    seconds       = [1, 2]
    fps           = 8
    steps         = 8
    gpus_per_node = 2

    checkpoint {}

    # Nominal times, which give production videos 2 GPUs on one node and interactive videos 4 GPUs on two.
    measured "48x48" {
      seconds = 1
      took    = { "2" = "3s", "4" = "2s" }
    }
    tier "production" {
      within = "5m"
      price  = "0.0005"
    }
    tier "interactive" {
      within = "2s"
      price  = "0.001"
    }
  }
}
