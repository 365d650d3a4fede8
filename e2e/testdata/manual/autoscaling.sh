# shellcheck shell=bash
# The agent has the page's pools, and no Autoscaler.
before_3_look_at_the_plan() {
	operators_cluster 65534 -config pools.hcl
	await 'h100 ' gangd pools
}
