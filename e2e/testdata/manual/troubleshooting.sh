# shellcheck shell=bash
# The cluster is healthy, then full, and then loses its nodes.

operators_cluster 65534
dev=$(dirname "${cluster_logs:?}")
show_agent_directory

# gangd doctor fails when it finds the problem that the page shows.
gangd() { command gangd "$@" || [[ $1:$? == doctor:1 ]]; }

before_why_a_gang_is_pending() {
	gangd run -detach -project= -name train -gpus 16 -estimate 2h -- sleep infinity
	await 'State += running' gangd status train
	gangd run -detach -project= -name eval -gpus 8 -- true
	await 'blocked by' gangd explain eval
}

before_a_gang_fails_or_restarts() {
	gangd cancel eval train
	mkdir project
	echo 'open("data.csv")' >project/tune.py
	gangd run -detach -project project -- python3 tune.py
	await 'State += failed' gangd status tune
	await FileNotFoundError gangd logs -failure tune
}

before_a_node_accepts_no_gangs() {
	bash "$dev/agent.sh" stop "$dev" client-1
	await 'client-1 .*silent' gangd nodes
}

before_a_node_is_unhealthy() {
	chmod u-w "$dev/client-0/state"
	await 'node is unhealthy' gangd doctor
}

before_the_api_is_slow_or_failing() { chmod u+w "$dev/client-0/state"; }
