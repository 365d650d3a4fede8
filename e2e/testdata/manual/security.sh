# shellcheck shell=bash
# The reader comes from install.md.
# shellcheck source=/dev/null
. /mnt/fixtures/host/boot.sh
install_cluster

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
