# Nomad, for gangd's agents, in their nomad.namespace. A template with host volumes needs the right to mount these too
# (host_volume). Whoever writes templates has a token of their own.
#
#   nomad acl policy apply gangd gangd.nomad.policy.hcl
#   nomad acl token create -name="gangd's agents" -policy=gangd

namespace "default" {
  capabilities = ["list-jobs", "read-job", "submit-job", "dispatch-job"]
}

# To see what jobs of others hold of the nodes. Without it gangd says so once in its log, counts what jobs of its own
# namespace hold, and learns of the others when Nomad refuses a lane.
namespace "*" {
  capabilities = ["list-jobs", "read-job"]
}

# Repeat this for each namespace of a nomad_namespace block. alloc-lifecycle moves its jobs off draining nodes.
namespace "gangs" {
  capabilities = ["list-jobs", "read-job", "alloc-lifecycle"]
}

node {
  policy = "read"
}

# To warn of preemption that is on; gangd works without.
operator {
  policy = "read"
}
