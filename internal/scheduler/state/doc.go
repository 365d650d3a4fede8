// Package state holds the scheduler's queue, runs and plans, and keeps their indexes consistent with the cluster and
// the calendar. It makes no decisions: the stages read it, and change it through its methods.
//
// Pending is a gang in the queue, Run is an attempt that holds GPUs, and Plan is a start that waits for victims to
// stop. Package scheduler defines the other terms.
package state
