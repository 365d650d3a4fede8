# Consul, for gangd's agents. With another consul.prefix the keys are others.
#
#   consul acl policy create -name gangd -rules @gangd.consul.policy.hcl
#   consul acl token create -description "gangd's agents" -policy-name gangd

key_prefix "gangd/" {
  policy = "write"
}

# May be narrowed to the nodes of gangd's hosts.
session_prefix "" {
  policy = "write"
}

service "gangd" {
  policy = "write"
}

service "gangd-link" {
  policy = "write"
}

# The service that videos.classifier names.
service "gangd-moderation" {
  policy = "read"
}

node_prefix "" {
  policy = "read"
}
