# A whole cluster on loopback: Consul, Nomad servers, Nomad clients that simulate DGX H100 servers, and gangd.
# Everything depends on what must be up before it; so destroy ends it in the opposite order.
#
# `make dev` applies this module, which downloads no provider. Each further cluster needs its own state, directories and
# ports, and `make down` does not stop it. In the repository's root, after `make tools build`:
#
#   export PATH=$PWD/.bin:$PATH TF_DATA_DIR=/tmp/b/tf
#   cd terraform/dev
#   terraform init -backend-config=path=/tmp/b/state
#   terraform apply -var base_port=4800 -var data_dir=/tmp/b/cluster -var blob_dir=/tmp/b/blob
#   source <(terraform output -raw env)
#   nomad job run ../../jobspecs/ddim/ddim.nomad.hcl
#   terraform destroy
#
# A changed variable restarts the affected agents with their data, and a changed port or directory restarts all of them.
# Restarting a client ends its tasks, like a reboot.

locals {
  root      = abspath("${path.module}/../..")
  data_dir  = abspath(coalesce(var.data_dir, "${local.root}/.dev/cluster"))
  blob_dir  = abspath(coalesce(var.blob_dir, "${local.root}/.dev/blob"))
  build_dir = abspath(coalesce(var.bin_dir, "${local.root}/.bin"))
  plugins   = var.with_plugins ? ["gangd-device", "gangd-driver"] : []

  # See also production.tf.
  bin_dir   = var.production ? "${local.data_dir}/bin" : local.build_dir
  scheme    = var.production ? "https" : "http"
  namespace = var.production ? "ml" : "default"
  node_pool = var.production ? coalesce(var.node_pool, "gpu") : var.node_pool
  blob_url  = coalesce(var.blob_url, var.production ? local.s3_url : "file://${local.blob_dir}")

  consul_http = "127.0.0.1:${var.base_port}"

  server_ports = [for i in range(var.servers) : {
    http = var.base_port + 10 + 3 * i
    rpc  = var.base_port + 11 + 3 * i
    serf = var.base_port + 12 + 3 * i
  }]
  nomad_http = "127.0.0.1:${local.server_ports[0].http}"

  gangd_ports = [for i in range(var.agents) : {
    http = var.base_port + 150 + 2 * i
    link = var.base_port + 151 + 2 * i
  }]

  environment = join("\n", concat(
    [
      "export PATH=${local.bin_dir}:$PATH",
      "export NOMAD_ADDR=${local.scheme}://${local.nomad_http}",
      "export CONSUL_HTTP_ADDR=${local.scheme}://${local.consul_http}",
    ],
    [for p in slice(local.gangd_ports, 0, min(1, var.agents)) : "export GANGD_ADDR=${local.scheme}://127.0.0.1:${p.http}"],
    [local.auth ? "export GANGD_TOKEN_FILE=${local.operator_token}" : "unset GANGD_TOKEN_FILE"], # of an earlier cluster
    [for name, value in local.cli_environment : "export ${name}=\"${value}\""],
    [for name in keys(local.operator_environment) : "unset ${name}" if !contains(keys(local.cli_environment), name) && !startswith(name, "AWS_")],
    [""],
  ))

  consul_configs = { for name, port in merge({ consul = var.base_port }, local.consul_servers, local.consul_clients) :
    name => templatefile("${path.module}/templates/consul.hcl.tftpl", {
      name       = name
      data_dir   = "${local.data_dir}/${name}/data"
      log_level  = var.log_level
      base_port  = port
      server     = !var.production || contains(keys(local.consul_servers), name)
      join       = [for p in local.consul_servers : "127.0.0.1:${p + 1}"]
      auth       = local.auth
      production = var.production
      tls_dir    = local.tls_dir
    })
  }

  servers = [for i, port in local.server_ports : {
    name    = "server-${i}"
    address = "127.0.0.1:${port.http}"
    config = templatefile("${path.module}/templates/nomad-server.hcl.tftpl", {
      name                   = "server-${i}"
      data_dir               = "${local.data_dir}/server-${i}/data"
      log_level              = var.log_level
      ports                  = port
      consul_address         = local.consul_http
      servers                = var.servers
      join                   = [for p in local.server_ports : "127.0.0.1:${p.serf}"]
      min_heartbeat_ttl      = var.min_heartbeat_ttl
      heartbeat_grace        = var.heartbeat_grace
      failover_heartbeat_ttl = var.failover_heartbeat_ttl
      tls_dir                = local.tls_dir
      auth                   = local.auth
      production             = var.production
      security               = templatefile("${path.module}/templates/nomad-security.hcl.tftpl", { name = "server-${i}", tls_dir = local.tls_dir, production = var.production })
    })
  }]

  fixed_nodes = [for i in range(var.clients) : {
    name  = "client-${i}"
    port  = var.base_port + 50 + i
    leaf  = floor(i / var.nodes_per_leaf)
    spine = floor(i / var.nodes_per_leaf / var.leaves_per_spine)
    spot  = var.spot
    pool  = ""
  }]

  # See also autoscaling.tf.
  nodes = [for i, node in concat(local.fixed_nodes, local.pool_nodes) : {
    name    = node.name
    pool    = node.pool
    address = "127.0.0.1:${node.port}"
    config = templatefile("${path.module}/templates/nomad-client.hcl.tftpl", {
      name             = node.name
      dir              = "${local.data_dir}/${node.name}"
      log_level        = var.log_level
      http_port        = node.port
      task_ports       = 20000 + 120 * i
      consul_address   = local.consul_http
      server_addresses = [for p in local.server_ports : "127.0.0.1:${p.rpc}"]
      node_pool        = local.node_pool
      leaf             = node.leaf
      spine            = node.spine
      cpu_mhz          = var.node_cpu_mhz
      memory_mib       = var.node_memory_mib
      max_kill_timeout = var.max_kill_timeout
      cgroup_parent    = "/gangd-dev-${substr(sha1(local.data_dir), 0, 8)}-${i}"
      plugin_dir       = "${local.data_dir}/plugins"
      with_plugins     = var.with_plugins
      real_gpus        = false
      weak_isolation   = false
      gpus             = var.gpus_per_node
      link_address     = lookup(var.link_addresses, node.name, "")
      spot             = node.spot
      weights_cache    = var.weights_cache
      grouping         = lookup(var.gpu_grouping, node.name, "gpu")
      client_config    = join("\n", compact([node.pool == "" ? "" : "node_class = \"${node.pool}\"", lookup(var.client_config, node.name, "")]))
      production       = var.production
      tls_dir          = local.tls_dir
      security         = templatefile("${path.module}/templates/nomad-security.hcl.tftpl", { name = node.name, tls_dir = local.tls_dir, production = var.production })
      auth             = local.auth
    })
  }]
  clients = slice(local.nodes, 0, var.clients)

  agents = [for i, port in local.gangd_ports : {
    name    = "gangd-${i}"
    address = "127.0.0.1:${port.http}"
    config = join("", [templatefile("${path.module}/templates/gangd.hcl.tftpl", {
      name           = "gangd-${i}"
      http_address   = "127.0.0.1:${port.http}"
      link_address   = "127.0.0.1:${port.link}"
      link_advertise = lookup(var.agent_link_addresses, "gangd-${i}", "")
      log_level      = lower(var.log_level)
      consul_address = "${local.scheme}://127.0.0.1:${lookup(local.consul_clients, "consul-gangd-${i}", var.base_port)}"
      nomad_address  = "${local.scheme}://${local.servers[i % var.servers].address}"
      node_pool      = coalesce(local.node_pool, "default")
      blob_url       = local.blob_url
      namespace      = local.namespace
      jobs_namespace = var.jobs_namespace
      tenant_images  = var.tenant_images
      production     = var.production
      tls_dir        = local.tls_dir
      ready_timeout  = var.ready_timeout
      lane_idle      = var.lane_idle
      protected      = var.protected
      operator_token = local.operator_token
    }), local.pools_config, file(coalesce(var.videos, "${path.module}/videos.hcl"))])
  }]
}

# The directories; the last to go, with every process, mount and cgroup that is left.
resource "terraform_data" "cluster" {
  input            = { data_dir = local.data_dir, keep_data = var.keep_data }
  triggers_replace = [local.data_dir, local.plugins, local.environment]

  provisioner "local-exec" {
    command     = "'${path.module}/cluster.sh' prepare '${local.data_dir}' '${local.build_dir}' '${local.blob_dir}' '${join(" ", local.plugins)}'"
    environment = { ENVIRONMENT = local.environment }
  }

  provisioner "local-exec" {
    when    = destroy
    command = "'${path.module}/cluster.sh' remove '${self.output.data_dir}' '${self.output.keep_data}'"
  }
}

module "consul" {
  source     = "./agent"
  cluster    = terraform_data.cluster.id
  data_dir   = local.data_dir
  bin_dir    = local.bin_dir
  kind       = "consul"
  name       = "consul"
  address    = local.consul_http
  config     = local.consul_configs.consul
  depends_on = [terraform_data.access, terraform_data.certificate, terraform_data.consul_acls]
}

module "server" {
  source     = "./agent"
  count      = var.servers
  cluster    = terraform_data.cluster.id
  data_dir   = local.data_dir
  bin_dir    = local.bin_dir
  kind       = "nomad"
  name       = local.servers[count.index].name
  address    = local.servers[count.index].address
  config     = local.servers[count.index].config
  depends_on = [module.consul]
}

# A client that finds no leader, or is refused, tries again only after 15 seconds or more: wait before the first client starts.
resource "terraform_data" "election" {
  triggers_replace = module.server[*].id

  provisioner "local-exec" {
    command = "'${path.module}/cluster.sh' elected '${local.data_dir}' ${local.nomad_http}"
  }
}

module "client" {
  source      = "./agent"
  count       = var.clients
  cluster     = terraform_data.cluster.id
  data_dir    = local.data_dir
  bin_dir     = local.bin_dir
  kind        = "nomad"
  name        = local.clients[count.index].name
  address     = local.clients[count.index].address
  config      = local.clients[count.index].config
  environment = var.production ? merge(local.node_environment["client-${count.index}"], local.s3_environment) : {}
  depends_on  = [terraform_data.election, terraform_data.bootstrap]
}

# Complete once every node is ready, with its GPUs.
resource "terraform_data" "nodes" {
  triggers_replace = module.client[*].id
  depends_on       = [terraform_data.nomad_acls]

  provisioner "local-exec" {
    command = "'${path.module}/cluster.sh' nodes '${local.data_dir}' '${local.bin_dir}' ${local.nomad_http} ${var.clients} ${var.with_plugins ? var.gpus_per_node : 0}"
  }
}

# At the end all jobs are stopped here: gangd no longer opens lanes, and Nomad is still whole.
resource "terraform_data" "jobs" {
  input            = { bin_dir = local.bin_dir, nomad = local.nomad_http, data_dir = local.data_dir }
  triggers_replace = terraform_data.cluster.id
  depends_on       = [module.client]

  provisioner "local-exec" {
    when    = destroy
    command = "'${path.module}/cluster.sh' stop-jobs '${self.output.bin_dir}' ${self.output.nomad} '${lookup(self.output, "data_dir", "")}'"
  }
}

module "gangd" {
  source      = "./agent"
  count       = var.agents
  cluster     = terraform_data.cluster.id
  data_dir    = local.data_dir
  bin_dir     = local.bin_dir
  kind        = "gangd"
  name        = local.agents[count.index].name
  address     = local.agents[count.index].address
  config      = local.agents[count.index].config
  user        = local.gangd_user
  environment = local.gangd_environment
  depends_on  = [terraform_data.nodes, terraform_data.jobs, terraform_data.bucket, module.consul_client]
}

# Complete once gangd takes gangs for every node. Without the plugins it never hears of them.
resource "terraform_data" "serving" {
  count            = var.agents > 0 && var.with_plugins ? 1 : 0
  triggers_replace = concat(module.client[*].id, module.gangd[*].id)
  depends_on       = [terraform_data.admission]

  provisioner "local-exec" {
    command = "'${path.module}/cluster.sh' serving '${local.data_dir}' '${local.bin_dir}' ${local.agents[0].address} ${var.clients}"
  }
}
