name                 = "server"
data_dir             = "/opt/nomad-server"
bind_addr            = "10.0.0.2"
disable_update_check = true

server {
  enabled          = true
  bootstrap_expect = 1
  raft_multiplier  = 1
}

consul {
  auto_advertise   = false
  server_auto_join = false
}
