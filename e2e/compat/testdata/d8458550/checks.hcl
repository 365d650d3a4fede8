# Added to the agent's configuration like cluster.hcl, but only after the templates are registered.
required_check {
  template = "check"
}
