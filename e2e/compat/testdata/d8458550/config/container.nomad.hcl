# An ordinary job in a tenant's image. The image has no programs, so it mounts those of the node.
variable "image" {}

job "container" {
  type = "batch"

  meta {
    gangd_tenant = "acme"
    dataset      = "boats"
  }

  group "workers" {
    network {
      port "metrics" {}
    }

    task "report" {
      driver = "docker"

      config {
        image   = var.image
        volumes = ["/usr:/usr:ro"]
      }
      env {
        FROM_JOB = "${NOMAD_META_dataset}"
      }
      template {
        destination = "local/member.txt"
        data        = "member {{ env \"NOMAD_ALLOC_INDEX\" }}\n"
      }
      resources {
        cpu    = 200
        memory = 256

        device "nvidia/gpu" {}
      }
    }
  }
}
