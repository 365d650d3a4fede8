// Package state holds the scheduler's queue, runs and plans, and keeps their indexes consistent with the cluster and
// the calendar. It makes no decisions: the stages read it, and change it through its methods.
package state
