#!/usr/bin/env bash
# Runs the agents of a dev cluster as daemons, for Terraform and for `gangd dev`.
#
#   agent.sh create DATA_DIR NAME KIND BIN_DIR ADDRESS   records how to start NAME, with the configuration
#                   [USER [ARGUMENT...]]                 $AGENT_CONFIG and $AGENT_ENVIRONMENT, and starts it
#   agent.sh start  DATA_DIR NAME                        starts it and waits until it answers
#   agent.sh stop   DATA_DIR NAME                        ends it; a Nomad client's tasks live on
#   agent.sh kill   DATA_DIR NAME                        kill -9, of the agent alone
#   agent.sh pid    DATA_DIR NAME                        prints its process ID; fails if it does not run
#   agent.sh status DATA_DIR                             one line an agent; fails unless all of them run
#   agent.sh watch  DATA_DIR                             fails when an agent exits, other than by stop or kill
#
# KIND is consul, nomad, nomad-autoscaler, gangd or weed, which is also the binary's name in BIN_DIR; ADDRESS is its HTTP address.
# In DATA_DIR: NAME/ (configuration, state, pid), logs/NAME.log, checkpoints/.
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=process.sh
source "$(dirname "${BASH_SOURCE[0]}")/process.sh"

start_limit_s=120
stop_limit_s=5

die() {
	echo "agent.sh: $*" >&2
	exit 1
}

# Sets kind, bin_dir, address, user and arguments as they were defined.
recall() {
	local -a defined
	[[ -f $dir/launch ]] || die "$name is not defined in $data"
	mapfile -t defined <"$dir/launch"
	kind=${defined[0]} bin_dir=${defined[1]} address=${defined[2]} user=${defined[3]:-} arguments=("${defined[@]:4}")
}

# Sets pid and started to those of the last start; empty before the first.
recall_process() {
	pid='' started=''
	[[ ! -f $dir/pid ]] || read -r pid started <"$dir/pid" || true
}

# Prints $1 with each @secret:NAME@ replaced by the content of secrets/NAME.
with_secrets() {
	local text=$1 secret
	while [[ $text =~ @secret:([a-z0-9.-]+)@ ]]; do
		secret=$(<"$data/secrets/${BASH_REMATCH[1]}")
		text=${text//"${BASH_REMATCH[0]}"/"$secret"}
	done
	printf '%s' "$text"
}

create() {
	local kind=$1 bin_dir=$2 address=$3 user=${4:-}
	((EUID == 0)) || user=''
	mkdir -p "$dir" "$data/logs"
	# Nomad would let nobody else pass, and a task may be of another user.
	mkdir -p "$dir/data"
	chmod 711 "$dir/data"
	if [[ $kind == nomad && $name != server-* ]]; then chmod 711 "$dir"; else chmod 700 "$dir"; fi
	if [[ $kind == nomad && $name != server-* ]]; then
		# A gang's checkpoint directory must have the same path on every node.
		(umask 066 && mkdir -p "$dir/state" "$data/checkpoints")
		ln -sfn "$data/checkpoints" "$dir/state/checkpoints"
	fi
	(umask 077 && with_secrets "${AGENT_CONFIG:?}" >"$dir/agent.hcl")
	printf '%s' "${AGENT_ENVIRONMENT:-}" >"$dir/env"
	if [[ -n $user ]]; then
		# Sticky, so that the user cannot replace the files that root reads here.
		touch "$dir/launch" "$dir/pid" "$dir/stopped"
		chgrp "$(id -g "$user")" "$dir" "$dir/agent.hcl"
		chmod 640 "$dir/agent.hcl"
		chmod 1770 "$dir"
	fi
	printf '%s\n' "$kind" "$bin_dir" "$address" "$user" "${@:5}" >"$dir/launch"
	start
}

# Whether the agent does its work: for Nomad, that it is up; its cluster may still be electing.
ready() {
	case $kind in
	consul) [[ $(api_get "$address" /v1/status/leader) == *:* ]] ;;
	nomad) api_get "$address" /v1/metrics >/dev/null ;; # needs no token
	nomad-autoscaler) http_get "$address" /v1/health >/dev/null ;;
	weed) http_get "$address" /healthz >/dev/null ;;
	gangd) api_get "$address" /readyz >/dev/null ;;
	*) die "$name: unknown agent kind: $kind" ;;
	esac
}

# Starts the daemon, in a session of its own and with no descriptor of ours, and records it. Sets began to where in its
# log that is.
launch() {
	local -a command as_user=()
	local open
	case $kind in
	consul) command=(consul agent "-config-file=$dir/agent.hcl") ;;
	nomad | nomad-autoscaler) command=("$kind" agent "-config=$dir/agent.hcl") ;;
	gangd) command=(gangd agent -config "$dir/agent.hcl" -record "$dir/record.jsonl" -record-mib 16) ;;
	weed) command=(weed -logtostderr server "-options=$dir/agent.hcl") ;;
	esac
	command+=("${arguments[@]}")
	[[ -z $user ]] || as_user=(setpriv --reuid "$user" --regid "$(id -g "$user")" --clear-groups env "HOME=$dir" "TMPDIR=$dir")
	began=$(stat -c %s "$log" 2>/dev/null || echo 0)
	echo "--- $(date -u +%FT%TZ) starting ${command[*]}" >>"$log"
	(
		# A shell starts what it puts into the background with these ignored, which would reach every task.
		trap - INT QUIT
		for open in /proc/self/fd/*; do
			open=${open##*/}
			((open <= 2)) || exec {open}>&-
		done
		cd "$dir"
		# The caller may have loaded the operator's credentials, of this cluster or of an earlier one.
		unset {CONSUL,NOMAD}_{CACERT,CLIENT_CERT,CLIENT_KEY} CONSUL_HTTP_{ADDR,TOKEN} NOMAD_{TOKEN,NAMESPACE} GANGD_TOKEN{,_FILE}
		unset AGENT_CONFIG AGENT_ENVIRONMENT
		[[ ! -f env ]] || source ./env
		PATH=$bin_dir:$PATH exec setsid "${as_user[@]}" "$bin_dir/${command[0]}" "${command[@]:1}" </dev/null >>"$log" 2>&1
	) &
	pid=$!
	started=$(start_time "$pid")
	echo "$pid $started" >"$dir/pid"
}

# What it said since it was started, and not before.
failed() {
	echo "$name $*; its log is $log and ends with:" >&2
	tail -c "+$((began + 1))" "$log" | tail -n 15 >&2
	exit 1
}

start() {
	local until
	recall
	recall_process
	! alive "$pid" "$started" || return 0
	[[ -x $bin_dir/$kind ]] || die "$name: $bin_dir/$kind is missing: run make tools build"
	! listening "$address" ||
		die "$name: $address is already in use, possibly by another dev cluster: stop it, or choose another base_port"
	launch
	until=$((SECONDS + start_limit_s))
	until ready; do
		alive "$pid" "$started" || failed "exited during startup"
		if ((SECONDS > until)); then
			end "$stop_limit_s" "$pid" "$started"
			failed "did not answer on $address within $start_limit_s s"
		fi
		sleep 0.1
	done
}

# Like recall_process, and tells watch that this process is about to exit.
expect_exit() {
	recall_process
	[[ -z $pid ]] || echo "$pid $started" >"$dir/stopped"
}

stop() {
	expect_exit
	end "$stop_limit_s" "$pid" "$started" || die "$name: process $pid did not exit"
}

stop_at_once() {
	expect_exit
	alive "$pid" "$started" || return 0
	kill -KILL "$pid"
	gone "$stop_limit_s" "$pid" "$started" || die "$name: process $pid did not exit"
}

status() {
	local all=0 state
	for dir in "$data"/*/; do
		dir=${dir%/}
		[[ -f $dir/launch ]] || continue
		name=${dir##*/}
		recall
		recall_process
		state=dead
		if alive "$pid" "$started"; then state=running; else all=1; fi
		printf '%-16s %-8s %-8s %s://%s\n' "$name" "$state" "${pid:--}" "$([[ $kind == weed || $kind == nomad-autoscaler ]] && echo http || scheme)" "$address"
	done
	return "$all"
}

watch() {
	while sleep 0.5; do
		for dir in "$data"/*/; do
			dir=${dir%/}
			[[ -f $dir/launch ]] || continue
			recall_process
			if [[ -n $pid ]] && ! alive "$pid" "$started" && ! grep -qsxF "$pid $started" "$dir/stopped"; then
				name=${dir##*/} log=$data/logs/${dir##*/}.log began=0
				failed exited
			fi
		done
	done
}

(($# >= 2)) || die "usage: agent.sh create|start|stop|kill|pid|status|watch DATA_DIR [NAME ...]"
verb=$1 name=${3:-}
data=$(realpath -m "$2") # an agent starts in its own directory, and is found by absolute paths
dir=$data/$name log=$data/logs/$name.log
[[ $verb == status || $verb == watch || -n $name ]] || die "which agent? usage: agent.sh $verb DATA_DIR NAME"
case $verb in
create) create "${@:4}" ;;
start) start ;;
stop) stop ;;
kill) stop_at_once ;;
pid)
	recall_process
	alive "$pid" "$started" || die "$name is not running"
	echo "$pid"
	;;
status) status ;;
watch) watch ;;
*) die "unknown command: $verb" ;;
esac
