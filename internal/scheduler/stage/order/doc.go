// Package order yields the admitted gangs in the order in which they may start, and holds the state of one pass
// over the queue.
package order
