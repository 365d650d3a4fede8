"""The general runner for diffusers video pipelines."""
