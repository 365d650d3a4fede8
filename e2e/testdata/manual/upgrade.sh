# shellcheck shell=bash
# A gang runs through the page. The "new" package has the same version, since e2e/vm tests an upgrade from the last release.
# shellcheck source=/dev/null
. /mnt/fixtures/host/boot.sh
install_cluster
gangd run -detach -project= -name train -- sleep infinity
await running gangd status
await . pgrep -fx '[^ ]*sleep infinity'
rank=$(pgrep -fx '[^ ]*sleep infinity')

before_upgrade_the_agents() { install -t /usr/bin /mnt/usr/bin/gangd; }

before_upgrade_the_nodes() {
	install -t /usr/lib/gangd/plugins /mnt/usr/lib/gangd/plugins/*
	: >/run/units/nomad.log
}

before_check_the_result() {
	await 'node registration complete' cat /run/units/nomad.log
	await_node gpu-01
	await Util gangd status # the column appears with the first measurement
	await_no_problems
}

before_reload_the_configuration() {
	kill -0 "$rank" # it has survived both restarts
	echo 'tenant "acme" { max_gpus = 64 }' >/etc/gangd.d/acme.hcl
}
