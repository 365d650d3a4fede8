#!/usr/bin/env bash
# The machines of the simulated cloud, in DATA_DIR/cloud. Terraform calls the first three commands, and the
# Autoscaler's target plugin the others.
#
#   cloud.sh create    DATA_DIR BIN_DIR POOL...      installs the Autoscaler's plugins, tokens and $POLICIES
#   cloud.sh define    DATA_DIR POOL NAME ADDRESS    records a machine's $AGENT_CONFIG and $AGENT_ENVIRONMENT
#   cloud.sh destroy   DATA_DIR                      terminates all machines
#   cloud.sh boot      DATA_DIR POOL NAME NODE_ID    starts a machine
#   cloud.sh notify    DATA_DIR NAME TIME            delivers a spot termination notice
#   cloud.sh terminate DATA_DIR NAME                 kills a machine and deletes its disk
set -euo pipefail
shopt -s nullglob

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

die() {
	echo "cloud.sh: $*" >&2
	exit 1
}

# Runs a command with the operator's credentials.
as_operator() (
	unset GANGD_TOKEN
	# shellcheck source=/dev/null
	source "$data/env"
	"$@"
)

# gangd_token FILE FLAG...: does nothing without authentication.
gangd_token() {
	[[ ! -e $data/operator.token || -e $1 ]] || as_operator gangd token create -out "$@" >/dev/null
}

# Does nothing without authentication.
nomad_token() (
	[[ -d $data/secrets ]] || return 0
	umask 077
	as_operator nomad acl policy apply autoscaler "$here/../policies/autoscaler.nomad.policy.hcl"
	as_operator nomad acl token create -name autoscaler -policy autoscaler -t '{{.SecretID}}' >"$data/secrets/autoscaler.nomad"
)

create() {
	local bin_dir=$1 name
	for name in nomad-autoscaler gangd-autoscaler gangd-dev-target; do
		[[ -x $bin_dir/$name ]] || die "$bin_dir/$name is missing: run make build autoscaler"
	done
	mkdir -p "$cloud/plugins" "$cloud/policies"
	install -m 755 "$bin_dir"/gangd-{autoscaler,dev-target} "$cloud/plugins"
	echo "$bin_dir" >"$cloud/bin_dir"
	printf '%s' "${POLICIES:?}" >"$cloud/policies/pools.hcl"
	for name in "${@:2}"; do
		mkdir -p "$cloud/$name/machines"
		echo 5s >"$cloud/$name/boot_delay"
	done
	gangd_token "$cloud/viewer.token" -role viewer -name autoscaler
	nomad_token
}

define() {
	local machine=$cloud/$1/machines/$2
	printf '%s' "${AGENT_CONFIG:?}" >"$machine.hcl"
	printf '%s' "${AGENT_ENVIRONMENT:-}" >"$machine.env"
	echo "$3" >"$machine.address"
	gangd_token "$machine.token" -node "$2"
}

destroy() {
	local machine
	for machine in "$cloud"/*/machines/*.hcl; do
		terminate "$(basename "$machine" .hcl)"
	done
	rm -rf "$cloud"
}

boot() {
	local machine=$cloud/$1/machines/$2 name=$2 dir=$data/$2
	install -d -m 711 "$dir/data"
	install -d -m 700 "$dir/data/client"
	printf '%s' "$3" >"$dir/data/client/client-id"
	[[ ! -e $machine.token ]] || install -m 600 "$machine.token" "$dir/gangd.token"
	AGENT_CONFIG=$(<"$machine.hcl") AGENT_ENVIRONMENT=$(<"$machine.env") \
		"$here/agent.sh" create "$data" "$name" nomad "$(<"$cloud/bin_dir")" "$(<"$machine.address")"
}

notify() {
	echo "$2 reclaimed by the simulated cloud" >"$data/$1/spot.new"
	mv "$data/$1/spot.new" "$data/$1/spot"
}

terminate() {
	local dir=$data/${1:?}
	[[ -d $dir ]] || return 0
	"$here/agent.sh" kill "$data" "$1"
	"$here/cluster.sh" sweep "$data" "$1"
	rm -rf --one-file-system "$dir"
}

(($# >= 2)) || die "usage: see the head of cloud.sh"
verb=$1 data=$2 cloud=$2/cloud
[[ $verb != destroy || -d $cloud ]] || exit 0
[[ -e $data/.gangd-dev ]] || die "$data is not a dev cluster directory"
case $verb in
create | define | destroy | boot | notify | terminate) "$verb" "${@:3}" ;;
*) die "unknown command: $verb" ;;
esac
