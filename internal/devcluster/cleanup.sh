# shellcheck shell=bash
# Removes the `gangd dev` cluster in $1 after a line, or the end, of standard input.
# $2 is true if the cluster has a data directory, which $1 only links to.
set -eu
trap '' HUP INT TERM PIPE USR1
dir=${1:?}
keeps_data=${2:?}
read -r keep_logs || keep_logs=false

# As when a host shuts down, gangs save and return to the queue, and nodes upload their files. SIGUSR1 cuts that short.
if [[ $keeps_data == true ]]; then
	timeout=5m
	[[ $keep_logs == false ]] || timeout=0s # an agent has failed
	for state in "$dir"/client-*/state; do
		"$dir/plugins/gangd-driver" shutdown -state-dir "$state" -timeout "$timeout" >>"$dir/logs/shutdown.log" 2>&1 &
	done
	trap 'jobs -p | xargs -r kill -KILL 2>/dev/null || true' USR1
	wait 2>/dev/null || true
	trap '' USR1
	bash "$dir/agent.sh" stop "$dir" gangd-0 2>/dev/null || true # releases the leader's lock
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

find "$dir" -type d ! -perm -u=rwx -exec chmod u+rwx {} \;
find "$dir" -mindepth 1 -maxdepth 1 ! -name logs -exec rm -rf {} +
[[ $keep_logs == true ]] || rm -rf "$dir"
