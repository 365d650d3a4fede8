# shellcheck shell=bash
# The functions that TestManual's scripts and the pages' fixtures share.
set -euo pipefail

# other_terminal UID gangd dev [FLAG...] runs a cluster as that user, until a page asks for another one.
other_terminal() {
	local wanted="$*" running='' pid=''
	(($# == 3)) || wanted+=" in $PWD" # flags may name the page's files
	[[ ! -f /mnt/dev.pid ]] || read -r pid running </mnt/dev.pid
	[[ $running != "$wanted" ]] || return 0
	stop_cluster
	: >/mnt/dev.log
	setsid setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}" >>/mnt/dev.log 2>&1 </dev/null &
	pid=$!
	until grep -q '^==> Ready' /mnt/dev.log; do
		kill -0 "$pid" || { cat /mnt/dev.log; return 1; }
		sleep 0.1
	done
	echo "$pid $wanted" >/mnt/dev.pid
}

stop_cluster() {
	local pid=''
	[[ -f /mnt/dev.pid ]] || return 0
	read -r pid _ </mnt/dev.pid
	rm /mnt/dev.pid
	kill "$pid" || return 0
	while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
}

# operators_cluster UID [FLAG...] starts a cluster for this page alone, which may therefore damage it.
# It sets the addresses and tokens, and cluster_logs and agent_pid.
operators_cluster() {
	stop_cluster
	other_terminal "$1" gangd dev "${@:2}"
	sed -i 's/ .*/ private/' /mnt/dev.pid
	eval "$(gangd dev -env)"
	cluster_logs=$(sed -n 's/^  Logs: *//p' /mnt/dev.log)
	agent_pid=$(sed -n 's/^  Reload: *kill -HUP //p' /mnt/dev.log)
	export cluster_logs agent_pid
}

# show_agent_directory makes the directory of the cluster's agent appear as /etc/gangd.d, in a read-only overlay.
show_agent_directory() {
	mkdir etc
	ln -s "$(dirname "$cluster_logs")/gangd-0" etc/gangd.d
	mount -t overlay -o "lowerdir=$PWD/etc:/etc" overlay /etc
	trap 'umount --lazy /etc' EXIT
}

# start_on_first_node NAME submits the gang file on standard input, and returns once that gang runs on client-0.
start_on_first_node() {
	local other
	other=$(nomad node status | awk '/client-1/ { print $1 }')
	nomad node eligibility -disable "$other"
	await 'client-1 .* ineligible' gangd nodes
	gangd submit -detach -
	await 'State += running' gangd status "$1"
	nomad node eligibility -enable "$other"
	await 'client-1 .* ready' gangd nodes
}

# await PATTERN COMMAND... repeats a command until its output matches an extended regular expression.
await() {
	local printed deadline=$((SECONDS + 120))
	until printed=$("${@:2}" 2>&1 || true) && grep -Eq -- "$1" <<<"$printed"; do
		if ((SECONDS > deadline)); then
			printf '%s never printed "%s":\n%s\n' "${*:2}" "$1" "$printed"
			return 1
		fi
		sleep 0.2
	done
}

# enter_section NAME calls the fixture's function before_NAME, if it has one.
enter_section() {
	if declare -F "before_$1" >/dev/null; then
		"before_$1"
	fi
}
