// Package capacity decides how many nodes each capacity pool should have, and which
// nodes to empty before a count is lowered. It is pure, and shared by the agent and the
// simulator. The rules are described in docs/capacity-planning.md.
//
// It assumes the Nomad Autoscaler as actuator, which takes only a count, removes whichever
// nodes are empty, and cannot withdraw an unfilled order.
package capacity
