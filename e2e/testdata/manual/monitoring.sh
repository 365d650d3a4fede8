# shellcheck shell=bash
# The page starts Prometheus in the background, as its last job.

operators_cluster 65534

before_check_the_scrape() {
	prometheus_pid=$!
	trap 'kill "$prometheus_pid"' EXIT
	await '=> 1' promtool query instant http://127.0.0.1:9090 gangd_leader
}
