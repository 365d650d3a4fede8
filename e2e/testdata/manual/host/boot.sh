# shellcheck shell=bash
# The host of the pages that install and configure gangd. It is the agent at 10.0.0.5, the Nomad server at 10.0.0.2,
# and the GPU node gpu-01. A fixture sources this file first.

# The page starts again in namespaces of its own, so its processes, addresses and mounts end with it.
if [[ -z ${IN_PRIVATE_HOST:-} ]]; then
	stop_cluster
	IN_PRIVATE_HOST=1 exec unshare --mount --propagation private --net --pid --fork --kill-child --mount-proc bash "$0"
fi
[[ $$ == 1 ]] # the mounts below are private only in the process that unshare started
trap 'exit 1' TERM
trap '(($? == 0)) || tail -n 20 /run/units/*.log' EXIT

# cover DIR LOWER mounts an overlay, which keeps all writes to DIR in memory.
cover() {
	mkdir -p "/run/overlay$1"/{upper,work}
	mount -t overlay overlay -o "lowerdir=$2,upperdir=/run/overlay$1/upper,workdir=/run/overlay$1/work" "$1"
}

# The simulated host shares its files with the real one. Nothing may be written before these mounts.
mount --no-mtab -t tmpfs -o mode=755 tmpfs /run
cover /etc /etc
cover /usr /mnt/usr:/usr
mkdir -p /mnt/shared /etc/{consul,nomad,nomad-server,gangd}.d # hidden below, so that no agent loads the real host's configuration
for dir in /opt /var/lib /var/log /mnt/shared /etc/{consul,nomad,nomad-server,gangd}.d; do mount -t tmpfs -o mode=755 tmpfs "$dir"; done
for dir in /tmp /var/tmp /dev/shm; do mount -t tmpfs tmpfs "$dir"; done

ip -batch - <<END
link set lo up
link add eth0 up type bridge
address add 10.0.0.5/24 dev eth0
address add 10.0.0.2/24 dev eth0
END

install -t /usr/local/bin /mnt/fixtures/host/{sudo,systemctl} /mnt/tools/{consul,nomad}
install -D -m 644 -t /etc/systemd/system /mnt/fixtures/host/*.service
install -D -m 644 -t /etc/consul.d /mnt/fixtures/host/consul.hcl
install -D -m 644 -t /etc/nomad.d /mnt/fixtures/host/nomad.hcl
install -D -m 644 -t /etc/nomad-server.d /mnt/fixtures/host/nomad-server.hcl
mkdir /run/units
export PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin TMPDIR=/tmp NOMAD_ADDR=http://10.0.0.2:4646

# A reader is slower than a reload, but the page's next command is not.
sudo() {
	local reloads
	reloads=$(grep -cs 'reloaded the configuration' /run/units/gangd.log || true)
	command sudo "$@"
	[[ $* != 'systemctl reload gangd' ]] || await "^$((reloads + 1))$" grep -c 'reloaded the configuration' /run/units/gangd.log
}

# start_consul_and_nomad starts both with ACLs, and exports their management tokens.
start_consul_and_nomad() {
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
	systemctl start consul nomad-server
	await 8300 curl -sS http://127.0.0.1:8500/v1/status/leader
	await 4647 curl -sS "$NOMAD_ADDR/v1/status/leader"
	systemctl start nomad
	await 'node registration complete' cat /run/units/nomad.log
	NOMAD_TOKEN=$(nomad acl bootstrap -t '{{.SecretID}}')
	export CONSUL_HTTP_TOKEN NOMAD_TOKEN
	await global-management consul acl token read -self
}

# prepare_node does what install.md asks for in words.
prepare_node() {
	sed -i -e '/# meta {/,/# }/s/# //' -e '/^  config {/a nvml = "mock:dgxh100"\nmock_node = "gpu-01"' \
		-e "s/# consul_token.*/consul_token = \"$(cat node.consul.token)\"/" /etc/nomad.d/gangd.hcl
	install -d -m 711 /opt/nomad
}

# follow_installation FROM UNTIL runs the blocks of install.md from one heading up to another.
follow_installation() {
	eval "$(sed -n "/^## $1/,/^## $2/p" /usr/share/doc/gangd/docs/operate/install.md | awk -F '"' '
		/^```sh$/       { copying = 1; end = ""; next }
		/^```hcl title/ { copying = 1; end = "END_OF_BLOCK"; print "cat >" $2 " <<\\" end; next }
		/^```/          { if (copying) print end; copying = 0 }
		copying')"
}

# install_cluster leaves the host, and the shell, as install.md does before "Verify".
install_cluster() {
	start_consul_and_nomad
	follow_installation 'Install gangd' 'Load the plugins'
	prepare_node
	follow_installation 'Load the plugins' Verify
	await_node gpu-01
}

# await_node NAME waits until the node is ready, and has reported its GPUs.
await_node() {
	await "$1 .* ready +8 " gangd nodes
}

# await_no_problems also waits for a new leader to finish its start.
await_no_problems() {
	await 'No problems found' gangd doctor
}
