# The classifier for prompts and frames. Run it from this directory. See docs/operate/moderation.md.
#
#   nomad job run -var python=/opt/moderation/bin/python -var count=4 moderation.nomad.hcl

variable "python" {
  type        = string
  description = "The path, on the nodes, of a Python interpreter that has requirements.txt."
}

variable "models" {
  type        = string
  default     = "models.toml"
  description = "The file that lists the models. The job carries it to the nodes."
}

variable "count" {
  type    = number
  default = 2
}

variable "threads" {
  type        = number
  default     = 2
  description = "The cores that each instance uses."
}

variable "memory" {
  type        = number
  default     = 3072
  description = "MiB for each instance."
}

variable "user" {
  type        = string
  default     = "gangd-moderation"
  description = "The user that runs the server, and no other job. If empty, that of the Nomad client."
}

variable "token" {
  type        = bool
  default     = false
  description = "Requires the item `token` of the Nomad variable nomad/jobs/gangd-moderation as the bearer token."
}

variable "env" {
  type        = map(string)
  default     = {}
  description = "Environment variables, such as HF_HOME or HF_ENDPOINT."
}

job "gangd-moderation" {
  type        = "service"
  datacenters = ["*"]

  # An instance may have to download its models.
  update {
    min_healthy_time  = "1s"
    healthy_deadline  = "15m"
    progress_deadline = "20m"
    auto_revert       = true
  }

  group "classifier" {
    count = var.count

    # Agents cache the healthy instances for a second.
    shutdown_delay = "3s"

    spread {
      attribute = "${node.unique.id}"
    }

    ephemeral_disk {
      size   = 2048
      sticky = true
    }

    network {
      port "http" {}
    }

    service {
      name = "gangd-moderation"
      port = "http"

      check {
        type     = "http"
        path     = "/health"
        interval = "2s"
        timeout  = "5s"
      }
    }

    task "server" {
      driver       = "raw_exec"
      user         = var.user
      kill_timeout = "30s"
      env          = merge({ HF_HOME = "$${NOMAD_ALLOC_DIR}/data/huggingface", OMP_WAIT_POLICY = "passive" }, var.env)

      config {
        command = var.python
        args    = ["-u", "local/server.py", "--host=${NOMAD_IP_http}", "--port=${NOMAD_PORT_http}", "--threads=${var.threads}"]
      }

      resources {
        cpu    = 2000 * var.threads
        memory = var.memory
      }

      dynamic "template" {
        for_each = ["api.py", "batcher.py", "classifiers.py", "server.py", "settings.py"]
        content {
          destination     = "local/${template.value}"
          left_delimiter  = "{{{{"
          right_delimiter = "}}}}"
          data            = file(template.value)
        }
      }

      template {
        destination = "local/models.toml"
        data        = file(var.models)
      }

      dynamic "template" {
        for_each = var.token ? [1] : []
        content {
          destination = "secrets/token.env"
          env         = true
          data        = "MODERATION_TOKEN={{ with nomadVar \"nomad/jobs/gangd-moderation\" }}{{ .token.Value | toJSON }}{{ end }}"

          error_on_missing_key = true
        }
      }
    }
  }
}
