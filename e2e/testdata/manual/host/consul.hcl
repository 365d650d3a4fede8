data_dir             = "/opt/consul"
bind_addr            = "10.0.0.5"
server               = true
bootstrap_expect     = 1
disable_update_check = true

performance {
  raft_multiplier = 1
}

connect {
  enabled = false
}
