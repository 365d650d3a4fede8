package gang

import (
	"errors"
	"fmt"
	"slices"
)

// State is a gang's lifecycle state.
type State string

// These comments are the descriptions in docs/reference/states.md.
const (
	// Queued: It is accepted and pending, held, or waiting for a dependency.
	Queued State = "queued"
	// Reserved: Unused, because reservations change too often to store.
	Reserved State = "reserved"
	// Launching: It is placed. Its lanes are opening, or its ranks are loading.
	Launching State = "launching"
	// Running: Every member has been told to run.
	Running State = "running"
	// Finishing: Its programs have succeeded, and its GPUs are free. It waits until its files are in the blob store.
	Finishing State = "finishing"
	// Preempting: It is stopping without using a retry, as after a preemption, an operator's stop, or a
	// template change during launch.
	Preempting State = "preempting"
	// Recovering: It is stopping after the loss of a member. The retry is counted once all processes are gone,
	// because peers may report a loss before Nomad reports an operator's stop.
	Recovering State = "recovering"
	// Stopping: It is waiting for its processes to exit before it is cancelled or fails.
	Stopping State = "stopping"
	// Succeeded: The work is done, and any result is published.
	Succeeded State = "succeeded"
	// Failed: It ended with an error, and will not be retried.
	Failed State = "failed"
	// Cancelled: It was ended on request.
	Cancelled State = "cancelled"
)

// LaneState is a lane's lifecycle state.
type LaneState string

// These comments are the descriptions in docs/reference/states.md.
const (
	// LaneOpening: Its Nomad job is being dispatched, or its runner is not ready yet.
	LaneOpening LaneState = "opening"
	// LaneIdle: Its runner is ready, and it has no gang.
	LaneIdle LaneState = "idle"
	// LaneBusy: It runs a member.
	LaneBusy LaneState = "busy"
	// LaneClosing: Its keeper has been told to exit.
	LaneClosing LaneState = "closing"
	// LaneLost: Its keeper has been silent for too long. Its GPUs are withheld until its processes are known
	// to be gone.
	LaneLost LaneState = "lost"
	// LaneClosed: Its processes are gone, and its GPUs are free.
	LaneClosed LaneState = "closed"
)

// ErrIllegalTransition is wrapped by every error of Next.
var ErrIllegalTransition = errors.New("illegal transition")

// transitions defines the lifecycle of a gang. The chart in docs/reference/states.md is generated from it.
var transitions = Table[State]{
	{Queued, []State{Reserved, Launching, Stopping, Failed, Cancelled}},
	{Reserved, []State{Queued, Launching, Stopping, Failed, Cancelled}},
	{Launching, []State{Running, Preempting, Recovering, Stopping}},
	{Running, []State{Finishing, Preempting, Recovering, Stopping}},
	{Finishing, []State{Succeeded, Recovering, Stopping}},
	{Preempting, []State{Queued, Finishing, Recovering, Stopping}},
	{Recovering, []State{Queued, Finishing, Stopping, Failed}},
	{Stopping, []State{Cancelled, Failed}},
	{Succeeded, nil},
	{Failed, nil},
	{Cancelled, nil},
}

var laneTransitions = Table[LaneState]{
	{LaneOpening, []LaneState{LaneIdle, LaneClosing, LaneLost, LaneClosed}},
	{LaneIdle, []LaneState{LaneBusy, LaneClosing, LaneLost, LaneClosed}},
	{LaneBusy, []LaneState{LaneIdle, LaneClosing, LaneLost, LaneClosed}},
	{LaneClosing, []LaneState{LaneClosed, LaneLost}},
	{LaneLost, []LaneState{LaneClosed}},
	{LaneClosed, nil},
}

// Row is a state with the states that may follow it.
type Row[S ~string] struct {
	From S
	To   []S
}

// Table is a state machine. It has a row for every state, and the first row is the initial state.
type Table[S ~string] []Row[S]

// Next returns to if that state may follow from. Otherwise it returns an error that wraps ErrIllegalTransition and
// names both states.
func (t Table[S]) Next(from, to S) (S, error) {
	for _, row := range t {
		if row.From == from {
			if slices.Contains(row.To, to) {
				return to, nil
			}
			return from, fmt.Errorf("%w: %s to %s", ErrIllegalTransition, from, to)
		}
	}
	return from, fmt.Errorf("%w: unknown state %q", ErrIllegalTransition, string(from))
}

func (t Table[S]) has(state S) bool {
	return slices.ContainsFunc(t, func(row Row[S]) bool { return row.From == state })
}

// Transitions returns the state machine of a gang, for charts and tests.
func Transitions() Table[State] { return transitions }

// LaneTransitions returns the state machine of a lane, for charts and tests.
func LaneTransitions() Table[LaneState] { return laneTransitions }

// Next returns to if a gang may change from s to that state, and otherwise an error.
func (s State) Next(to State) (State, error) { return transitions.Next(s, to) }

// Terminal reports whether the state is final.
func (s State) Terminal() bool { return s == Succeeded || s == Failed || s == Cancelled }

// Placed reports whether a gang in this state has a current attempt. Such a gang holds GPUs, unless it is Finishing.
func (s State) Placed() bool {
	switch s {
	case Launching, Running, Finishing, Preempting, Recovering, Stopping:
		return true
	}
	return false
}

// Next returns to if a lane may change from s to that state, and otherwise an error.
func (s LaneState) Next(to LaneState) (LaneState, error) { return laneTransitions.Next(s, to) }
