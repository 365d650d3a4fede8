name                 = "gpu-01"
data_dir             = "/opt/nomad"
bind_addr            = "10.0.0.5"
disable_update_check = true

client {
  enabled           = true
  servers           = ["10.0.0.2"]
  network_interface = "eth0"

  # What a GPU server would have.
  cpu_total_compute = 256000
  memory_total_mb   = 1048576

  options = {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce"
    "driver.denylist"      = "docker,java,qemu"
  }
}

consul {
  auto_advertise   = false
  client_auto_join = false
}
