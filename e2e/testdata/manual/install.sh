# shellcheck shell=bash
# Consul and Nomad run without ACLs, and gangd's files are installed, but not from the .deb.
# shellcheck source=/dev/null
. /mnt/fixtures/host/boot.sh
start_consul_and_nomad

before_secure_and_start_the_cluster() {
	prepare_node
	start_second_node
}

# start_second_node runs gpu-02, because the page's video needs two nodes.
start_second_node() {
	install -d -m 711 /opt/gpu-02 /etc/gpu-02.d
	sed -e 's/gpu-01/gpu-02/' -e 's,/opt/nomad,/opt/gpu-02,' -e '$a ports { http = 5646 }' /etc/nomad.d/nomad.hcl >/etc/gpu-02.d/nomad.hcl
	sed -e 's/gpu-01/gpu-02/' -e '/# weights_dir/c state_dir = "/run/gpu-02"\nweights_dir = "/var/lib/gpu-02"' \
		/etc/nomad.d/gangd.hcl >/etc/gpu-02.d/gangd.hcl
	sed 's,/etc/nomad.d,/etc/gpu-02.d,' /etc/systemd/system/nomad.service >/etc/systemd/system/gpu-02.service
	systemctl start gpu-02
}

before_register_the_templates() {
	await_node gpu-01
	await_node gpu-02
}

before_verify() { await_no_problems; }
