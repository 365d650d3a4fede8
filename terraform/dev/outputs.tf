output "consul" {
  description = "Consul's HTTP address."
  value       = "${local.scheme}://${local.consul_http}"
}

output "nomad" {
  description = "HTTP addresses of the Nomad servers."
  value       = [for p in local.server_ports : "${local.scheme}://127.0.0.1:${p.http}"]
}

output "nomad_clients" {
  description = "HTTP addresses of the Nomad clients, by node name."
  value       = { for c in local.clients : c.name => "${local.scheme}://${c.address}" }
}

output "gangd" {
  description = "HTTP addresses of the gangd agents."
  value       = [for p in local.gangd_ports : "${local.scheme}://127.0.0.1:${p.http}"]
}

output "data_dir" {
  description = "The agents' data directory. Logs are in logs/NAME.log."
  value       = local.data_dir
}

output "blob_dir" {
  description = "The blob store's directory."
  value       = local.blob_dir
}

output "blob_url" {
  description = "The blob store's URL."
  value       = local.blob_url
}

output "fault_files" {
  description = "Fault injection files for the simulated GPUs, by node name."
  value       = { for c in local.clients : c.name => "${local.data_dir}/${c.name}/faults" }
}

output "env" {
  description = "Environment variables for the CLIs. Also written to the file env in data_dir."
  value       = local.environment
}
