// Package scheduler is the decision engine: who runs when, on which whole set of
// GPUs, and whom that stops. It is a deterministic state machine: Apply takes
// one event and the time, and returns the decisions of a fixed point, at which
// nothing that waits may start. The daemon, the simulator and the benchmarks run
// the same code, and a recording can be decided again (snapshot.go, restore.go).
//
// The way of a decision is settle, in engine.go: plans that were made are
// carried out, nodes that are to be left are left, and then each gang that waits
// has its turn (order.go, share.go). It starts where it fits (find.go, place.go,
// pack.go), off what a gang that keeps its place is to have (sidestep.go), unless
// that would move the start of one before it, or run into a maintenance window
// (window.go); else others may be stopped for it (preempt.go, victims.go, plan.go);
// else it may hold a future start (reserve.go, gap.go, calendar.go), and once those that
// went ahead have put that off for long, its GPUs are held (late.go). What nobody
// can use goes to elastic gangs (elastic.go). Each gang that waits has a place, a
// code and a sentence (lineup.go, code.go, explain.go). Searches are bounded; what a
// bound cuts off is counted.
//
// Some words are of this package alone:
//
//	waiter, run, seat   a gang that waits; an attempt that holds GPUs; one member of it
//	shape, size         what decides where a gang fits; one of the sizes it can run at
//	line                the gangs of a tenant that wait in a tier
//	pile, stack         the gangs of a shape that wait in a tier; of these, a tenant's
//	plan                GPUs that are held for a gang until all are free: what its
//	                    victims leave, or what it will have at another size
//	claim               GPUs that are kept for a gang from a time on: by a plan, or for
//	                    a future start
//	bay                 a node in the calendar, which knows when its GPUs should be free
//	hold, stake         the part of a claim on one node, as the claim and as the bay has it
//	opening, berth      a node, or a domain, with the time from which it has room
//	outline, spot       what alone decides where simple requests lie; where that is now.
//	                    A node that may be taken away is a spot node: another thing
//	yard, guest         in a search for victims a node, and what would leave it
//	room, stand         counters: while one is the same, what did not fit, or had no
//	                    victims that would help, need not be tried again
//
// Policy takes rules away, to compare with and without them. The daemon has them
// all, but that it takes nothing over from an attempt to the next.
package scheduler
