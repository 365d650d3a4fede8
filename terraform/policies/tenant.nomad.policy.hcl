# Nomad, for a tenant that submits gangs with the nomad CLI. Each tenant needs its own namespace.
# submit-job allows any job that the namespace allows: read docs/operate/templates.md first.
#
#   nomad acl policy apply gangs tenant.nomad.policy.hcl

namespace "gangs" {
  capabilities = ["list-jobs", "parse-job", "read-job", "submit-job", "dispatch-job", "read-logs"]
}

# `nomad alloc logs` looks up the allocation's node.
node {
  policy = "read"
}
