gang "overrides" {
  template     = "jobspec"
  gpus         = 8
  labels       = { project = "search" }
  nodes        = ["gpu-01"]
  idle_timeout = "45m"
  lost_after   = "0.5d"
  image        = "registry.example/team/app:1"
  work_dir     = "/workspace"
  processes    = "node"
  cpu          = 8000
  memory       = "64GiB"
  memory_max   = "100GB"
  ports        = { tensorboard = 0, debugger = 5678 }
  secret_env   = { TOKEN = "example" }
  constraints  = [{ attribute = "$${meta.rack}", operator = "=", value = "r1" }]
  volumes      = [{ source = "datasets", destination = "/data", read_only = true }]

  topology {
    require = "none"
  }
  checkpoint {
    keep        = "newest"
    layout      = "merged"
    settle      = "5s"
    signal      = "SIGUSR2"
    stop_signal = "SIGTERM"
  }
}

gang "cores" {
  template = "jobspec"
  gpus     = 1
  cores    = 4
}
