#!/usr/bin/env bash
# Provisioning steps of the production profile. Each can be repeated.
#
#   production.sh programs     DATA_DIR BIN_DIR            fills DATA_DIR/bin, with a current Nomad and SeaweedFS
#   production.sh certificates DATA_DIR NAME=ROLE...       creates a CA, and a certificate for each NAME
#   production.sh secrets      DATA_DIR AGENT...           creates the secrets of S3, and of the tokens of each Consul AGENT
#   production.sh grant        DATA_DIR USER               gives gangd's user its key and the operator token
#   production.sh consul-acls  DATA_DIR ADDRESS AGENT...   creates Consul's policies and tokens
#   production.sh nomad-acls   DATA_DIR                    creates the namespace and gangd's token
#   production.sh bucket       DATA_DIR URL                creates the S3 bucket
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
policies=$here/../policies
retry_limit_s=120

die() {
	echo "production.sh: $*" >&2
	exit 1
}

# Repeats a command until it succeeds: servers answer before they have initialized their ACLs.
retry() {
	local until=$((SECONDS + retry_limit_s)) output
	until output=$("$@" 2>&1); do
		((SECONDS <= until)) || die "$* still fails after $retry_limit_s s: $output"
		sleep 0.2
	done
}

programs() {
	local name path
	for name in curl openssl setpriv; do
		command -v "$name" >/dev/null || die "the production profile needs $name on PATH"
	done
	install -d -m 755 "$data/bin"
	ln -sfn "$1"/* "$data/bin/"
	# A copy, because gangd's user may not be able to enter the build directory.
	rm -f "$data/bin/gangd"
	install -m 755 "$1/gangd" "$data/bin/gangd"
	for name in nomad weed; do
		path=$("$here/../../.tools/conda" "$name")
		[[ $path == "$data/bin/$name" ]] || ln -sfn "$path" "$data/bin/$name"
	done
}

issue() {
	local name=$1 output
	[[ ! -e $name.pem ]] || return 0
	output=$(openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 \
		-subj "/CN=$name" -keyout "$name.key" -out "$name.pem" "${@:2}" 2>&1) ||
		die "cannot create the certificate $name (OpenSSL 3 is required): $output"
	chmod 644 "$name.pem"
}

certificates() {
	local entry
	install -d -m 755 "$data/tls"
	cd "$data/tls"
	issue ca -addext basicConstraints=critical,CA:true -addext keyUsage=critical,keyCertSign
	for entry; do
		issue "${entry%=*}" -CA ca.pem -CAkey ca.key -addext extendedKeyUsage=serverAuth,clientAuth \
			-addext "subjectAltName=DNS:${entry#*=},DNS:localhost,IP:127.0.0.1"
	done
}

secrets() {
	local name
	cd "$data/secrets"
	for name in s3 {gangd,node,nomad}.consul "${@/%/.consul}"; do
		[[ -s $name ]] || cat /proc/sys/kernel/random/uuid >"$name"
	done
}

grant() {
	((EUID == 0)) || return 0
	chown "$1" "$data/tls/gangd.key" "$data/operator.token"
	chmod a+x "$data"
	setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups test -x "$data/bin/gangd" ||
		die "gangd runs as $1, who cannot enter $data: choose a data_dir outside your home directory"
}

consul_policy() {
	consul acl policy create -name "$1" -rules "@$2" || consul acl policy update -name "$1" -rules "@$2"
}

# consul_token NAME FIELDS. The CLI would take the secret as an argument, which every user can see.
consul_token() {
	local file=$data/secrets/$1.consul
	curl -sSf --noproxy '*' --max-time 10 --cacert "$CONSUL_CACERT" --cert "$CONSUL_CLIENT_CERT" --key "$CONSUL_CLIENT_KEY" \
		--header @<(echo "X-Consul-Token: $CONSUL_HTTP_TOKEN") --request PUT --data @- "$CONSUL_HTTP_ADDR/v1/acl/token" \
		<<<"{\"Description\": \"$1\", \"SecretID\": \"$(<"$file")\", $2}" ||
		CONSUL_HTTP_TOKEN=$(<"$file") consul acl token read -self
}

consul_acls() {
	local name file
	export CONSUL_HTTP_ADDR=https://$1
	for file in "$policies"/{gangd,node}.consul.policy.hcl "$here/templates/nomad.consul.policy.hcl"; do
		name=$(basename "$file" .consul.policy.hcl)
		retry consul_policy "$name" "$file"
		retry consul_token "$name" "\"Policies\": [{\"Name\": \"$name\"}]"
	done
	for name in "${@:2}"; do
		retry consul_token "$name" "\"NodeIdentities\": [{\"NodeName\": \"$name\", \"Datacenter\": \"dc1\"}]"
	done
}

nomad_token() {
	[[ -s $data/secrets/gangd.nomad ]] || nomad acl token create -name gangd -policy gangd -t '{{.SecretID}}' >"$data/secrets/gangd.nomad"
}

nomad_acls() {
	sed "s/^namespace \"default\"/namespace \"$NOMAD_NAMESPACE\"/" "$policies/gangd.nomad.policy.hcl" >"$data/gangd.nomad.policy.hcl"
	retry nomad namespace apply "$NOMAD_NAMESPACE"
	retry nomad acl policy apply gangd "$data/gangd.nomad.policy.hcl"
	retry nomad_token
}

s3() {
	curl -sSf --noproxy '*' --max-time 10 --aws-sigv4 aws:amz:us-east-1:s3 --header x-amz-content-sha256:UNSIGNED-PAYLOAD \
		--config - "$@" <<<"user = \"$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY\""
}

create_bucket() {
	s3 --request PUT "$1" || s3 --head "$1"
}

bucket() {
	retry create_bucket "$1"
}

(($# >= 2)) || die "usage: see the head of production.sh"
verb=$1 data=$2
umask 077
case $verb in
programs | certificates | secrets | grant) "$verb" "${@:3}" ;;
consul-acls | nomad-acls | bucket)
	# shellcheck source=/dev/null
	source "$data/env"
	"${verb/-/_}" "${@:3}"
	;;
*) die "unknown command: $verb" ;;
esac
