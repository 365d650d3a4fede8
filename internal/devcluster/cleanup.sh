# shellcheck shell=bash
# Removes the `gangd dev` cluster in $1 after a line, or the end, of standard input.
# $2 is given if the cluster has a data directory. It becomes a link to $1 if uploads are left there.
set -eu
trap '' HUP INT TERM PIPE USR1
dir=${1:?}
unfinished=${2:-}
read -r keep_logs || keep_logs=false

# As when a host shuts down, gangs save and return to the queue, and nodes upload their files. SIGUSR1 cuts that short.
if [[ -n $unfinished ]]; then
	timeout=5m
	[[ $keep_logs == false ]] || timeout=0s # an agent has failed
	for state in "$dir"/client-*/state; do
		"$dir/plugins/gangd-driver" shutdown -state-dir "$state" -timeout "$timeout" >>"$dir/logs/shutdown.log" 2>&1 &
	done
	trap 'jobs -p | xargs -r kill -KILL 2>/dev/null || true' USR1
	wait 2>/dev/null || true
	trap '' USR1
	bash "$dir/agent.sh" stop "$dir" gangd-0 2>/dev/null || true # releases the leader's lock
	timeout 10 bash "$dir/access.sh" revoke "$dir" "$dir/bin" 2>/dev/null || true # or the next start does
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

if [[ -n $unfinished ]]; then
	rm -f "$unfinished"
	if compgen -G "$dir/client-*/state/partial-output/*/run.json" >/dev/null; then
		# Only the logs and the driver's spools remain, with the links to those. Their parents cannot be deleted.
		ln -s "$dir" "$unfinished"
		find "$dir" -mindepth 1 ! -path '*/.gangd-partial-output*' ! -path '*/state/partial-output' ! -path "$dir/logs*" -delete 2>/dev/null || true
		exit
	fi
fi

find "$dir" -type d ! -perm -u=rwx -exec chmod u+rwx {} \;
find "$dir" -mindepth 1 -maxdepth 1 ! -name logs -exec rm -rf {} +
[[ $keep_logs == true ]] || rm -rf "$dir"
