// Package order yields the admitted gangs in the order in which they may start, and holds the state of one pass over the queue.
//
// A tier's front is its first few blocked gangs, which may reserve GPUs. Its head is the first of them. Package
// scheduler defines the other terms.
package order
