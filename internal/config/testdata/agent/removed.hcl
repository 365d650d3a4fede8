blob { url = "file:///blobs" }

images {
  work_dir = "/scratch/images"
}

limits {
  queue        = 10
  node_timeout = "30s"
}

tier "production" {
  restart_unfenced = false
}

tenant_defaults {
  private_storage = true
}

tenant "acme" {
  private_storage = false
}

videos {
  webhooks {
    plain_http = true
  }
}
