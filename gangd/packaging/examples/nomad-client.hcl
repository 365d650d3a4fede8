# Add this file to the Nomad configuration of each GPU node, as /etc/nomad.d/gangd.hcl.

# A gang stays within one Nomad datacenter. Give each availability zone or RDMA fabric its own.
# datacenter = "us-east-1a"

# Nomad has only one plugin_dir. If yours has other plugins, link both of gangd's into it instead, under the same names.
plugin_dir = "@PREFIX@/lib/gangd/plugins"

client {
  enabled = true

  # The node's place in the network. It differs between nodes, so do not put it in a machine image:
  # write it to a file of its own at boot. `gangd doctor` lists the nodes that lack it.
  # meta {
  #   gangd_spine = "s1"
  #   gangd_leaf  = "s1-l1"
  # }
}

# Both plugins connect to the gangd agents, so give both the same connection settings.
plugin "gangd-device" {
  config {
    # Create the token with `gangd token create -node NAME -out FILE`.
    gangd_token_file = "/etc/nomad.d/gangd.token"
    gangd_ca_file    = "/etc/nomad.d/gangd-ca.pem"

    # Plugins find the agents through the node's Consul agent, with this token if it enforces ACLs.
    # consul_token = "SECRET-ID"

    # Without a Consul agent on the node, list the agents' link addresses instead.
    # gangd_addrs = ["10.0.0.5:4751", "10.0.0.6:4751", "10.0.0.7:4751"]
  }
}

plugin "gangd-driver" {
  config {
    gangd_token_file = "/etc/nomad.d/gangd.token"
    gangd_ca_file    = "/etc/nomad.d/gangd-ca.pem"

    # consul_token = "SECRET-ID"
    # gangd_addrs  = ["10.0.0.5:4751", "10.0.0.6:4751", "10.0.0.7:4751"]

    # For a firewall between nodes: the TCP ports that gangd itself chooses. NCCL, gloo and MPI still use ephemeral ports.
    # port_range = "61000-61099"

    # A fixed port outside that range for serving weights to other nodes.
    # weights_port = 4752

    # Models can exceed 100 GB. In a cloud, cache them on local NVMe instead of the boot disk.
    # weights_dir = "/mnt/nvme/gangd-weights"
  }
}
