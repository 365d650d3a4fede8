# Keeps the Autoscaler from removing a node that is still uploading partial output or logs.
#
#   nomad job run uploads.nomad.hcl
#
# The task has no process. A drain waits for it, and it waits for the uploads, for at most three days.
# `gangd doctor` finds it by its name. Do not set node_drain_ignore_system_jobs in a policy.
job "gangd-uploads" {
  type      = "system"
  node_pool = "all"

  constraint {
    attribute = "${attr.driver.gang.await_uploads}"
    value     = "true"
  }

  group "uploads" {
    ephemeral_disk {
      size = 10
    }

    task "await" {
      driver = "gang"

      config {
        await_uploads = true
      }

      logs {
        disabled      = true
        max_files     = 1
        max_file_size = 1
      }

      resources {
        cpu    = 1
        memory = 10
      }
    }
  }
}
