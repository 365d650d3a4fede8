# shellcheck shell=bash
# The reader comes from install.md: gangd is configured, but not started. Consul and Nomad enforce ACLs.
# shellcheck source=/dev/null
. /mnt/fixtures/host/boot.sh
CONSUL_HTTP_TOKEN=$(cat /proc/sys/kernel/random/uuid)
cat >/etc/consul.d/acl.hcl <<END
acl {
  enabled        = true
  default_policy = "deny"
  tokens {
    initial_management = "$CONSUL_HTTP_TOKEN"
    agent              = "$CONSUL_HTTP_TOKEN"
  }
}
END
echo 'acl { enabled = true }' | tee /etc/nomad.d/acl.hcl >/etc/nomad-server.d/acl.hcl
start_consul_and_nomad
configure_gangd
NOMAD_TOKEN=$(nomad acl bootstrap -t '{{.SecretID}}')
export CONSUL_HTTP_TOKEN NOMAD_TOKEN
await global-management consul acl token read -self
disable_preemption

# The page asks for this edit in words.
before_connect_the_nodes() {
	sed -i -E -e 's/# (gangd_token_file|gangd_ca_file|consul_token)/\1/' -e "s/SECRET-ID/$(cat node.consul.token)/" /etc/nomad.d/gangd.hcl
}

before_check_the_connection() { await_node gpu-01; }

before_give_a_team_access() { nomad job run "$SHARE/jobspecs/jobspec/jobspec.nomad.hcl"; }

before_log_in_with_nomad_s_tokens() {
	echo 'namespace "research" { policy = "read" }' | nomad acl policy apply ml-research -
	RESEARCHER_TOKEN=$(nomad acl token create -name researcher -policy ml-research -t '{{.SecretID}}')
	export RESEARCHER_TOKEN
}

# The section's last command is refused, so its output decides instead of its exit code.
before_test_the_limits() { set +e; }

before_usage() { set -e; }

before_mutual_tls_for_nodes() {
	nomad node drain -enable -yes -force "$(nomad node status -quiet)"
	sed -i '/gangd_ca_file/a gangd_cert_file = "/etc/nomad.d/gpu-01.pem"\ngangd_key_file = "/etc/nomad.d/gpu-01.key"' /etc/nomad.d/gangd.hcl
}

before_return_the_nodes_to_service() {
	nomad node eligibility -enable "$(nomad node status -quiet)"
	await_node gpu-01
}
