# What production = true adds to auth.tf: HTTPS, a certificate and a narrow token for each agent, a Consul quorum
# with client agents, and an S3 server.

locals {
  gangd_user = var.production ? "daemon" : "" # not nobody, whom templates use: it owns the operator token

  # The agent named consul serves Nomad and the CLIs. Each gangd agent has its own, as on a host of its own.
  consul_servers = { for i in range(var.production ? 3 : 0) : "consul-server-${i}" => var.base_port + 20 + 3 * i }
  consul_clients = { for i in range(var.production ? var.agents : 0) : "consul-gangd-${i}" => var.base_port + 170 + 2 * i }

  s3_port    = var.base_port + 30
  s3_address = "127.0.0.1:${local.s3_port}"
  s3_bucket  = "gangd"
  s3_url     = "s3://${local.s3_bucket}?region=us-east-1&endpoint=http://${local.s3_address}&use_path_style=true"

  s3_environment = {
    AWS_ACCESS_KEY_ID         = "gangd"
    AWS_SECRET_ACCESS_KEY     = "$(cat '${local.secrets_dir}/s3')"
    AWS_SESSION_TOKEN         = ""
    AWS_EC2_METADATA_DISABLED = "true"
  }

  # The certificates and tokens with which gangd and the operator call Consul, Nomad and S3.
  api_environment = { for who in ["gangd", "operator"] : who => merge(local.s3_environment, {
    CONSUL_CACERT      = "${local.tls_dir}/ca.pem"
    CONSUL_CLIENT_CERT = "${local.tls_dir}/${who}.pem"
    CONSUL_CLIENT_KEY  = "${local.tls_dir}/${who}.key"
    CONSUL_HTTP_TOKEN  = "$(cat '${local.secrets_dir}/${who}.consul')"
    NOMAD_CACERT       = "${local.tls_dir}/ca.pem"
    NOMAD_CLIENT_CERT  = "${local.tls_dir}/${who}.pem"
    NOMAD_CLIENT_KEY   = "${local.tls_dir}/${who}.key"
    NOMAD_TOKEN        = "$(cat '${local.secrets_dir}/${who}.nomad')"
  }) }
  operator_environment = merge(local.api_environment.operator, {
    GANGD_CACERT    = "${local.tls_dir}/ca.pem"
    NOMAD_NAMESPACE = local.namespace
  })

  # Plugins and keepers inherit the Nomad client's environment.
  node_environment = { for a in local.nodes : a.name => {
    CONSUL_CACERT      = "${local.tls_dir}/ca.pem"
    CONSUL_CLIENT_CERT = "${local.tls_dir}/${a.name}.pem"
    CONSUL_CLIENT_KEY  = "${local.tls_dir}/${a.name}.key"
  } }

  # NAME=ROLE. Consul and Nomad verify the role, which is a DNS name in the certificate.
  certificates = concat(
    ["operator=cli.global.nomad", "gangd=cli.global.nomad"],
    [for name in keys(local.consul_configs) : "${name}=${contains(keys(local.consul_servers), name) ? "server" : "client"}.dc1.consul"],
    [for s in local.servers : "${s.name}=server.global.nomad"],
    [for c in local.nodes : "${c.name}=client.global.nomad"],
    var.autoscaling ? ["autoscaler=cli.global.nomad"] : [],
  )
}

resource "terraform_data" "credentials" {
  count            = var.production ? 1 : 0
  triggers_replace = [terraform_data.access[0].id, local.certificates, local.build_dir]

  provisioner "local-exec" {
    command = <<-EOT
      set -e
      '${path.module}/production.sh' programs '${local.data_dir}' '${local.build_dir}'
      '${path.module}/production.sh' certificates '${local.data_dir}' ${join(" ", local.certificates)}
      '${path.module}/production.sh' secrets '${local.data_dir}' ${join(" ", keys(local.consul_configs))}
      '${path.module}/production.sh' grant '${local.data_dir}' ${local.gangd_user}
    EOT
  }
}

module "consul_server" {
  source     = "./agent"
  for_each   = local.consul_servers
  cluster    = terraform_data.cluster.id
  data_dir   = local.data_dir
  bin_dir    = local.bin_dir
  kind       = "consul"
  name       = each.key
  address    = "127.0.0.1:${each.value}"
  config     = local.consul_configs[each.key]
  depends_on = [terraform_data.credentials]
}

resource "terraform_data" "consul_acls" {
  count            = var.production ? 1 : 0
  triggers_replace = terraform_data.credentials[*].id
  depends_on       = [module.consul_server]

  provisioner "local-exec" {
    command = "'${path.module}/production.sh' consul-acls '${local.data_dir}' 127.0.0.1:${values(local.consul_servers)[0]} ${join(" ", keys(local.consul_configs))}"
  }
}

module "consul_client" {
  source     = "./agent"
  for_each   = local.consul_clients
  cluster    = terraform_data.cluster.id
  data_dir   = local.data_dir
  bin_dir    = local.bin_dir
  kind       = "consul"
  name       = each.key
  address    = "127.0.0.1:${each.value}"
  config     = local.consul_configs[each.key]
  depends_on = [terraform_data.consul_acls]
}

resource "terraform_data" "nomad_acls" {
  count            = var.production ? 1 : 0
  triggers_replace = terraform_data.bootstrap[0].id

  provisioner "local-exec" {
    command = "'${path.module}/production.sh' nomad-acls '${local.data_dir}'"
  }
}

module "s3" {
  source      = "./agent"
  count       = var.production ? 1 : 0
  cluster     = terraform_data.cluster.id
  data_dir    = local.data_dir
  bin_dir     = local.bin_dir
  kind        = "weed"
  name        = "s3"
  address     = local.s3_address
  config      = templatefile("${path.module}/templates/seaweedfs.tftpl", { dir = "${local.data_dir}/s3", port = local.s3_port })
  environment = local.s3_environment
  depends_on  = [terraform_data.credentials]
}

resource "terraform_data" "bucket" {
  count            = var.production ? 1 : 0
  triggers_replace = module.s3[*].id

  # SeaweedFS has no setting for the path of these sockets, and never removes them.
  input = [for part, offset in { s3 = 1, master = 3, volume = 5, filer = 7 } : "/tmp/seaweedfs-${part}-grpc-${local.s3_port + offset}.sock"]

  provisioner "local-exec" {
    command = "'${path.module}/production.sh' bucket '${local.data_dir}' http://${local.s3_address}/${local.s3_bucket}"
  }

  provisioner "local-exec" {
    when    = destroy
    command = "rm -f ${join(" ", self.output)}"
  }
}
