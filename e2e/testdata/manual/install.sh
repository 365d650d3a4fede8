# shellcheck shell=bash
# Consul and Nomad enforce ACLs, and gangd's files are installed, but not from the .deb.
# shellcheck source=/dev/null
. /mnt/fixtures/host/boot.sh
start_consul_and_nomad

before_load_the_plugins() {
	prepare_node
	start_second_node
}

# start_second_node runs gpu-02, because the page's video needs two nodes.
start_second_node() {
	install -d -m 711 /opt/gpu-02 /etc/gpu-02.d
	cp /etc/nomad.d/acl.hcl /etc/gpu-02.d
	sed -e 's/gpu-01/gpu-02/' -e 's,/opt/nomad,/opt/gpu-02,' -e '$a ports { http = 5646 }' /etc/nomad.d/nomad.hcl >/etc/gpu-02.d/nomad.hcl
	gangd token create -node gpu-02 -out /etc/gpu-02.d/gangd.token
	sed -e 's/gpu-01/gpu-02/' -e 's,nomad.d/gangd.token,gpu-02.d/gangd.token,' \
		-e '/# weights_dir/c state_dir = "/run/gpu-02"\nweights_dir = "/var/lib/gpu-02"' \
		/etc/nomad.d/gangd.hcl >/etc/gpu-02.d/gangd.hcl
	sed 's,/etc/nomad.d,/etc/gpu-02.d,' /etc/systemd/system/nomad.service >/etc/systemd/system/gpu-02.service
	systemctl start gpu-02
}

before_register_the_templates() {
	await_node gpu-01
	await_node gpu-02
}

# The installation is closed to clients without a token, and doctor has no warning about it.
before_verify() {
	await_no_problems
	[[ $(gangd doctor) == 'No problems found.' ]] || { gangd doctor; false; }
	await '"code":"unauthenticated"' curl -s --cacert ca.pem "$GANGD_ADDR/v1/gangs"
}
