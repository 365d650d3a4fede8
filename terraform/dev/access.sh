#!/usr/bin/env bash
# Closes a dev cluster to everyone but its owner, for Terraform and for `gangd dev`. Each step can be repeated.
#
#   access.sh secrets     DATA_DIR                   creates the owner's tokens and the gossip keys
#   access.sh certificate DATA_DIR BIN_DIR           creates the certificate of Consul's and Nomad's agents
#   access.sh bootstrap   DATA_DIR BIN_DIR ADDRESS   makes the owner's secret the first management token of Nomad
#   access.sh admit       DATA_DIR BIN_DIR ADDRESS NODES   gives each node its token for gangd
#   access.sh issue       DATA_DIR BIN_DIR           creates the tokens owner.consul and owner.nomad, for one run
#   access.sh revoke      DATA_DIR BIN_DIR           deletes them
#
# Tokens close only the HTTP APIs. Without gossip keys and mutual TLS, a local user could join Consul
# or Nomad as a server, and read every token from its state.
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=process.sh
source "$(dirname "${BASH_SOURCE[0]}")/process.sh"

bootstrap_limit_s=120

die() {
	echo "access.sh: $*" >&2
	exit 1
}

secrets() {
	local name
	mkdir -p "$data/secrets"
	cd "$data/secrets"
	for name in operator.{consul,nomad}; do
		[[ -s $name ]] || cat /proc/sys/kernel/random/uuid >"$name"
	done
	for name in gossip.{consul,nomad}; do
		[[ -s $name ]] || head -c 32 /dev/urandom | base64 >"$name"
	done
	[[ -s $data/operator.token ]] || od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$data/operator.token"
	if ((EUID == 0)) && [[ -n ${SUDO_UID:-} ]]; then
		chown "$SUDO_UID" . operator.{consul,nomad} "$data/operator.token"
	fi
}

# All agents belong to one user, so they share one certificate, which has the name of each role.
certificate() {
	local nomad=$1/nomad
	[[ ! -e $data/tls/agent.pem ]] || return 0
	rm -rf "$data/tls"
	mkdir "$data/tls"
	cd "$data/tls"
	unset NOMAD_REGION
	"$nomad" tls ca create >/dev/null
	"$nomad" tls cert create -server -additional-dnsname client.global.nomad -additional-dnsname server.dc1.consul >/dev/null
	rm nomad-agent-ca-key.pem
	mv nomad-agent-ca.pem ca.pem
	mv global-server-nomad-key.pem agent.key
	mv global-server-nomad.pem agent.pem
}

# Nomad gives its first management token to whoever asks first. No client may start until this step
# has shown that the owner did.
bootstrap() {
	local nomad=$1/nomad address=$2 deadline=$((SECONDS + bootstrap_limit_s)) secret=$data/secrets/operator.nomad output
	load_environment
	NOMAD_ADDR=$(scheme)://$address
	export NOMAD_ADDR
	until output=$(NOMAD_TOKEN='' "$nomad" acl bootstrap "$secret" 2>&1); do
		if [[ $output == *'bootstrap already done'* ]]; then
			output=$("$nomad" acl token self 2>&1) && return
			[[ $output != *40[34]* ]] || die "Nomad's ACLs were bootstrapped with another token than $secret"
		fi
		((SECONDS <= deadline)) || die "cannot bootstrap Nomad's ACLs: $output"
		sleep 0.2
	done
}

# Each node has its own token, so that it cannot report for another.
admit() {
	local gangd=$1/gangd address=$2 count=$3 i token
	load_environment
	GANGD_ADDR=$(scheme)://$address
	export GANGD_ADDR GANGD_TOKEN_FILE=$data/operator.token
	unset GANGD_TOKEN
	for ((i = 0; i < count; i++)); do
		token=$data/secrets/client-$i.gangd
		[[ -e $token ]] || "$gangd" token create -node "client-$i" -out "$token" >/dev/null
		[[ -e $data/client-$i/gangd.token ]] || install -D -m 600 "$token" "$data/client-$i/gangd.token"
	done
}

# The owner's shells keep sending their tokens after the cluster has stopped, when anyone can listen on its
# ports. So a cluster whose data is kept must not give them tokens that outlast the run.
issue() {
	local bin=$1
	load_environment
	# Consul has a leader a moment before it has its first token.
	until "$bin/consul" acl token read -self >/dev/null 2>&1; do
		((SECONDS <= bootstrap_limit_s)) || die "Consul refuses the token in $data/secrets/operator.consul"
		sleep 0.1
	done
	revoke "$bin"
	"$bin/nomad" acl token create -name owner -type management -t '{{.SecretID}}' >"$data/secrets/owner.nomad"
	"$bin/consul" acl token create -description owner -policy-name global-management |
		sed -n 's/^SecretID: *//p' >"$data/secrets/owner.consul"
}

revoke() {
	local bin=$1 accessor
	load_environment
	for accessor in $("$bin/nomad" acl token list -t '{{range .}}{{if eq .Name "owner"}}{{.AccessorID}} {{end}}{{end}}'); do
		"$bin/nomad" acl token delete "$accessor" >/dev/null
	done
	for accessor in $("$bin/consul" acl token list | awk '$1 == "AccessorID:" { id = $2 } /^Description: +owner$/ { print id }'); do
		"$bin/consul" acl token delete -id "$accessor" >/dev/null
	done
}

load_environment() {
	# shellcheck source=/dev/null
	source "$data/env"
}

(($# >= 2)) || die "usage: see the head of access.sh"
verb=$1
data=$2
umask 077
case $verb in
secrets | certificate | bootstrap | admit | issue | revoke) "$verb" "${@:3}" ;;
*) die "unknown command: $verb" ;;
esac
