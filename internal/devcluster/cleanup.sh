# shellcheck shell=bash
# Removes the `gangd dev` cluster in $1 after a line, or the end, of standard input.
# If the cluster has a data directory, $2 is the link from there to $1. It stays if uploads are left.
set -eu
trap '' HUP INT TERM PIPE USR1
dir=${1:?}
link=${2:-}
read -r keep_logs || keep_logs=false

is_running() {
	bash "$dir/agent.sh" pid "$dir" "$1" >/dev/null 2>&1
}

# drain TIMEOUT does what a host's shutdown does: gangs save and return to the queue, and nodes upload their files.
drain() {
	local node
	for node in "$dir"/client-*; do
		if is_running "${node##*/}"; then
			"$dir/plugins/gangd-driver" shutdown -state-dir "$node/state" -timeout "$1" >>"$dir/logs/shutdown.log" 2>&1 &
		fi
	done
	wait 2>/dev/null || true
}

if [[ -n $link ]]; then
	hurry=$keep_logs # an agent has failed
	trap 'hurry=true; jobs -p | xargs -r kill -KILL 2>/dev/null || true' USR1
	[[ $hurry == true ]] || drain 5m
	trap '' USR1
	[[ $hurry == false ]] || drain 0s
	bash "$dir/agent.sh" stop "$dir" gangd-0 2>/dev/null || true # releases the leader's lock
	# Anyone may listen on the port of a server that has exited. The next start revokes the tokens then.
	if is_running consul && is_running server-0; then
		timeout 10 bash "$dir/access.sh" revoke "$dir" "$dir/bin" 2>/dev/null || true
	fi
fi

# Whatever is kept is durable by now, so a graceful exit would save nothing.
for launch in "$dir"/*/launch; do
	agent=${launch%/launch}
	bash "$dir/agent.sh" kill "$dir" "${agent##*/}" 2>/dev/null &
done
wait

# A driver plugin can start another keeper during the first pass, and agent.sh another agent.
bash "$dir/cluster.sh" remove "$dir" true 2>/dev/null || true
bash "$dir/cluster.sh" remove "$dir" true

if [[ -n $link ]]; then
	if compgen -G "$dir/client-*/state/partial-output/*/*.json" >/dev/null; then
		# Only the logs and the driver's spools remain, with the links to those. Their parents cannot be deleted.
		find "$dir" -mindepth 1 ! -path '*/.gangd-partial-output*' ! -path '*/state/partial-output' ! -path "$dir/logs*" -delete 2>/dev/null || true
		exit
	fi
	rm -f "$link"
fi

find "$dir" -type d ! -perm -u=rwx -exec chmod u+rwx {} \;
find "$dir" -mindepth 1 -maxdepth 1 ! -name logs -exec rm -rf {} +
[[ $keep_logs == true ]] || rm -rf "$dir"
