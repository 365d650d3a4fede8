job "script" {
  type = "batch"
  meta { out = "/nfs/${NOMAD_JOB_NAME}/${node.unique.name}" }
  group "one" {
    task "run" {
      driver = "raw_exec"
      config {
        command = "run.sh"
        args    = ["${MODE}"]
      }
      template {
        destination     = "local/run.sh"
        perms           = "0700"
        left_delimiter  = "[["
        right_delimiter = "]]"
        data            = "#!/bin/sh\necho {{ [[ env \"NOMAD_JOB_NAME\" ]] }}"
      }
      template {
        destination = "secrets/env"
        env         = true
        data        = "MODE=\"{{ envOrDefault \"MODE\" \"a b\" }}\"\nPEER={{ env \"MASTER_ADDR\" }}"
      }
      resources {
        cpu = 500
        device "nvidia/gpu/Tesla V100-SXM2-16GB" {}
      }
    }
  }
}
