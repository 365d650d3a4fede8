# What auth = true adds: tokens for gangd, Consul and Nomad, gossip keys, and mutual TLS for their RPC.
# Secrets stay out of the state. They are files in data_dir/secrets, which configurations name as @secret:NAME@.

locals {
  auth        = var.auth || var.production
  tls_dir     = "${local.data_dir}/tls"
  secrets_dir = "${local.data_dir}/secrets"

  operator_token = local.auth ? "${local.data_dir}/operator.token" : ""

  # The owner's CLIs and the gangd agents use the management tokens, unless production.tf gives them their own.
  management_environment = { for name, secret in { CONSUL_HTTP_TOKEN = "operator.consul", NOMAD_TOKEN = "operator.nomad" } :
    name => "$(cat '${local.secrets_dir}/${secret}')" if local.auth
  }
  cli_environment   = var.production ? local.operator_environment : local.management_environment
  gangd_environment = var.production ? local.api_environment.gangd : local.management_environment
}

resource "terraform_data" "access" {
  count            = local.auth ? 1 : 0
  triggers_replace = terraform_data.cluster.id

  provisioner "local-exec" {
    command = "'${path.module}/access.sh' secrets '${local.data_dir}'"
  }
}

resource "terraform_data" "certificate" {
  count            = local.auth && !var.production ? 1 : 0
  triggers_replace = terraform_data.cluster.id

  provisioner "local-exec" {
    command = "'${path.module}/access.sh' certificate '${local.data_dir}' '${local.bin_dir}'"
  }
}

resource "terraform_data" "bootstrap" {
  count            = local.auth ? 1 : 0
  triggers_replace = terraform_data.election.id

  provisioner "local-exec" {
    command = "'${path.module}/access.sh' bootstrap '${local.data_dir}' '${local.bin_dir}' ${local.nomad_http}"
  }
}

resource "terraform_data" "admission" {
  count            = local.auth && var.agents > 0 && var.with_plugins ? 1 : 0
  triggers_replace = concat(module.client[*].id, module.gangd[*].id)

  provisioner "local-exec" {
    command = "'${path.module}/access.sh' admit '${local.data_dir}' '${local.bin_dir}' ${local.agents[0].address} ${var.clients}"
  }
}
