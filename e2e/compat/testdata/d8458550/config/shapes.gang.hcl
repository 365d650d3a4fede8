gang "head" {
  template          = "jobspec"
  gpus              = 8
  gpus_per_node     = 2
  members_per_node  = 4
  end_with_member_0 = true
  finish_timeout    = "45s"
  reuse             = "tenant"

  volumes = [
    { source = "scratch", destination = "data", access_mode = "single-node-multi-writer", attachment_mode = "file-system" },
  ]

  checkpoint {
    marker = "done-{rank}"
  }
}

gang "launcher" {
  template         = "jobspec"
  gpus             = 8
  processes        = "node"
  spawns_workers   = true
  expand_variables = false
  retry_program    = false
}
