// Package capacity decides how many nodes each capacity pool should have, and which
// nodes to empty before a count is lowered. It is pure, and shared by the agent and the
// simulator. docs/operate/autoscaling.md has what operators need to know.
//
// The leader runs a round every two seconds. Most periods scale with the boot time, and rules
// that span pools use the longest. A round does the following, in order:
//
//  1. It matches nodes with orders, and backs off from pools that fail (inventory.go, repair.go).
//  2. It orders each pool's minimum. Every order is checked against the limits in purchase.go,
//     and a draining node returns to service before its pool orders a new one.
//  3. It projects the queue, by tier and arrival, onto present and expected nodes, and orders
//     for gangs that would start too late (projection.go). class.go ranks the pools for a gang.
//  4. It orders for the arrivals expected one boot time ahead (forecast.go, trend.go, load.go).
//  5. It drains the nodes that have been surplus for long enough (shrink.go).
//
// It assumes the Nomad Autoscaler as actuator, which takes only a count, removes whichever
// nodes are empty, and cannot withdraw an unfilled order.
package capacity
