# Not tested on Azure: only checked against the documentation and source of the azure-vmss target.
#
# Set ARM_TENANT_ID, ARM_SUBSCRIPTION_ID, ARM_CLIENT_ID and ARM_CLIENT_SECRET. Version 0.5.0 requires all four,
# so it cannot use a managed identity.
target "azure-vmss" {
  driver = "azure-vmss"

  config = {
    nomad_address = "unix:///opt/nomad-autoscaler/run/guard.sock" # the guard_socket of agent.hcl
  }
}
