# One agent as a daemon: started with its configuration, ended with all that it left on the machine. A change of
# anything here ends it and starts it anew, with its data.
variable "cluster" {
  description = "ID of the cluster's directories. The agent is recreated when it changes."
  type        = string
}

variable "data_dir" {
  description = "The cluster's data directory. The agent uses a subdirectory with its name."
  type        = string
}

variable "bin_dir" {
  description = "Directory that contains the binary. Prepended to the agent's PATH."
  type        = string
}

variable "kind" {
  description = "consul, nomad, nomad-autoscaler, gangd or weed. Selects the binary, start command and readiness check."
  type        = string
}

variable "name" {
  description = "Agent name, unique in the cluster."
  type        = string
}

variable "address" {
  description = "HTTP address, as host:port."
  type        = string
}

variable "config" {
  description = "The agent's configuration, in HCL."
  type        = string
}

variable "environment" {
  description = "Environment variables. The shell expands the values at each start, so they can read secrets from files."
  type        = map(string)
  default     = {}
}

variable "user" {
  description = "User that the agent runs as when root starts it; empty for the caller."
  type        = string
  default     = ""
}

resource "terraform_data" "agent" {
  input            = { data_dir = var.data_dir, name = var.name }
  triggers_replace = [var.cluster, var.data_dir, var.bin_dir, var.kind, var.name, var.address, var.config, var.environment, var.user]

  provisioner "local-exec" {
    command = "'${path.module}/../agent.sh' create '${var.data_dir}' ${var.name} ${var.kind} '${var.bin_dir}' ${var.address} ${var.user}"
    environment = {
      AGENT_CONFIG      = var.config
      AGENT_ENVIRONMENT = join("", [for name, value in var.environment : "export ${name}=\"${value}\"\n"])
    }
  }

  # A client is a machine: when it goes, so do its keepers and tasks, which outlive its agent.
  provisioner "local-exec" {
    when    = destroy
    command = "'${path.module}/../agent.sh' stop '${self.output.data_dir}' ${self.output.name} && '${path.module}/../cluster.sh' sweep '${self.output.data_dir}' ${self.output.name}"
  }
}

output "id" {
  description = "Changes whenever the agent is recreated."
  value       = terraform_data.agent.id
}
