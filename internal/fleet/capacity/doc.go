// Package capacity decides how many nodes each capacity pool should have, and which nodes to empty before a count is
// lowered. It does no I/O, and the agent and the simulator share it. docs/operate/autoscaling.md has what operators
// need to know.
//
// The leader runs a planning round every two seconds. Most periods scale with a pool's boot time, and rules that span
// pools use the longest boot time. A round does the following, in order:
//
//  1. It matches nodes with orders, and backs off from pools that fail (inventory.go, repair.go).
//  2. It orders each pool's minimum. Every order is checked against the limits in purchase.go,
//     and a draining node returns to service before its pool orders a new one.
//  3. It projects the queue, by tier and arrival, onto present and expected nodes, and orders
//     nodes for gangs that would start too late (projection.go). class.go ranks the pools for a gang.
//  4. It orders nodes for the arrivals expected one boot time ahead (forecast.go, trend.go, load.go).
//  5. It drains the nodes that have been surplus for long enough (shrink.go).
//
// The package assumes that the Nomad Autoscaler executes its plans. The autoscaler takes only a node count, removes
// whichever nodes are empty, and cannot withdraw an unfilled order.
//
// Terms:
//   - An order is a request for one more node, made by raising a pool's wanted count.
//   - A machine is a node that exists or has been ordered.
//   - A source is a pool, or the fixed nodes (those in no pool) that have the same hardware.
//   - A class is the gangs that can use the same nodes at the same speed.
//   - An offer is the speed and cost with which one source runs one class.
//   - The horizon is the longest boot time of any pool.
//   - "GPUs at speed 1" measures demand in GPUs of a model whose relative speed is 1.
package capacity
