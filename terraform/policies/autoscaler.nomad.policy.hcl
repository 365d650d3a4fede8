# Nomad, for the Nomad Autoscaler.
#
#   nomad acl policy apply autoscaler autoscaler.nomad.policy.hcl
#   nomad acl token create -name=autoscaler -policy=autoscaler

node {
  policy = "write"
}

# Nomad hides the allocations that a token cannot read. Without this rule, busy nodes appear empty and are removed.
namespace "*" {
  capabilities = ["read-job"]
}
