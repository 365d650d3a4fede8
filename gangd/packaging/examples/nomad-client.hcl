# Add this file to the Nomad configuration of each GPU node, as /etc/nomad.d/gangd.hcl.

# Nomad has only one plugin_dir. If yours has other plugins, link both of gangd's into it instead.
plugin_dir = "@PREFIX@/lib/gangd/plugins"

client {
  enabled = true

  # The node's place in the network.
  meta {
    gangd_spine = "s1"
    gangd_leaf  = "s1-l1"
  }
}

plugin "gangd-device" {
  config {}
}

plugin "gangd-driver" {
  config {}
}
