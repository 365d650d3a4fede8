# What autoscaling = true adds: two capacity pools, the Nomad Autoscaler, and a simulated cloud whose machines are
# Nomad clients. Terraform only defines the machines. The Autoscaler's target plugin starts and stops them.

locals {
  pools = { for name, pool in {
    on-demand = { spot = false, hourly_price = 100 }
    spot      = { spot = true, hourly_price = 40 }
  } : name => pool if var.autoscaling }
  pool_max        = 4
  autoscaler_port = var.base_port + 39

  # Each pool is one leaf.
  pool_nodes = [for i, pair in setproduct(keys(local.pools), range(local.pool_max)) : {
    name  = "${pair[0]}-${pair[1]}"
    port  = var.base_port + 40 + i
    leaf  = pair[0]
    spine = pair[0]
    spot  = local.pools[pair[0]].spot
    pool  = pair[0]
  }]
  machines = { for node in local.nodes : node.name => node if node.pool != "" }

  pools_config = !var.autoscaling ? "" : templatefile("${path.module}/templates/pools.hcl.tftpl", {
    pools      = local.pools
    max        = local.pool_max
    gpus       = var.gpus_per_node
    cpu_mhz    = var.node_cpu_mhz
    memory_mib = var.node_memory_mib
    timeout    = var.boot_timeout
  })
  scaling_policies = templatefile("${path.module}/templates/scaling.hcl.tftpl", { pools = keys(local.pools), max = local.pool_max })
}

resource "terraform_data" "cloud" {
  count            = var.autoscaling ? 1 : 0
  input            = local.data_dir
  triggers_replace = [terraform_data.cluster.id, local.bin_dir, local.machines, local.scaling_policies]
  depends_on       = [terraform_data.serving]

  lifecycle {
    precondition {
      condition     = var.agents > 0 && var.with_plugins
      error_message = "autoscaling requires with_plugins and at least one agent."
    }
  }

  provisioner "local-exec" {
    command     = "'${path.module}/cloud.sh' create '${local.data_dir}' '${local.bin_dir}' ${join(" ", keys(local.pools))}"
    environment = { POLICIES = local.scaling_policies }
  }

  provisioner "local-exec" {
    when    = destroy
    command = "'${path.module}/cloud.sh' destroy '${self.output}'"
  }
}

resource "terraform_data" "machine" {
  for_each         = local.machines
  triggers_replace = terraform_data.cloud[0].id

  provisioner "local-exec" {
    command = "'${path.module}/cloud.sh' define '${local.data_dir}' ${each.value.pool} ${each.key} ${each.value.address}"
    environment = {
      AGENT_CONFIG = each.value.config
      AGENT_ENVIRONMENT = join("", [
        for name, value in merge(local.node_environment[each.key], local.s3_environment) : "export ${name}=\"${value}\"\n" if var.production
      ])
    }
  }
}

module "autoscaler" {
  source   = "./agent"
  count    = var.autoscaling ? 1 : 0
  cluster  = terraform_data.cloud[0].id
  data_dir = local.data_dir
  bin_dir  = local.bin_dir
  kind     = "nomad-autoscaler"
  name     = "autoscaler"
  address  = "127.0.0.1:${local.autoscaler_port}"
  config = templatefile("${path.module}/templates/autoscaler.hcl.tftpl", {
    data_dir        = local.data_dir
    log_level       = var.log_level
    port            = local.autoscaler_port
    nomad_address   = "${local.scheme}://${local.nomad_http}"
    gangd_addresses = [for agent in local.agents : "${local.scheme}://${agent.address}"]
    script          = abspath("${path.module}/cloud.sh")
    auth            = local.auth
    production      = var.production
    tls_dir         = local.tls_dir
  })
  depends_on = [terraform_data.machine]
}
