# Not tested on Google Cloud: only checked against the documentation and source of the gce-mig target.
#
# It uses Application Default Credentials, unless config sets credentials to the path of a key file.
target "gce-mig" {
  driver = "gce-mig"

  config = {
    nomad_address = "unix:///opt/nomad-autoscaler/run/guard.sock" # the guard_socket of agent.hcl
  }
}
