package video

import "github.com/gangd/gangd/internal/gang"

// State is where a video stands in its life.
type State string

const (
	// Queued: accepted and durable; its tenant has as many others in the works as it may.
	Queued State = "queued"
	// Moderating: what it was asked for with is looked at.
	Moderating State = "moderating"
	// Scheduled: its gang waits for GPUs, for the first time or again.
	Scheduled State = "scheduled"
	// Running: its gang runs.
	Running State = "running"
	// Validating: what the gang made is looked at, before anybody else can.
	Validating State = "validating"
	// Publishing: it is good, and is being published.
	Publishing State = "publishing"
	// The others are terminal: nothing follows. Rejected is by moderation, Expired by its
	// deadline.
	Succeeded State = "succeeded"
	Failed    State = "failed"
	Cancelled State = "cancelled"
	Rejected  State = "rejected"
	Expired   State = "expired"
)

// transitions is the only place where the life of a video is laid down. The chart in
// docs/states.md is made from it.
var transitions = gang.Table[State]{
	{From: Queued, To: []State{Moderating, Failed, Cancelled, Expired}},
	{From: Moderating, To: []State{Scheduled, Failed, Cancelled, Rejected, Expired}},
	{From: Scheduled, To: []State{Running, Failed, Cancelled, Expired}},
	{From: Running, To: []State{Scheduled, Validating, Failed, Cancelled, Expired}},
	{From: Validating, To: []State{Publishing, Failed, Cancelled, Rejected, Expired}},
	{From: Publishing, To: []State{Succeeded, Failed, Cancelled}}, // cancelled where it was deleted
	{From: Succeeded},
	{From: Failed},
	{From: Cancelled},
	{From: Rejected},
	{From: Expired},
}

// Transitions returns the table of a video's life, for charts and tests.
func Transitions() gang.Table[State] { return transitions }

// Next returns to if a video may go there from s.
func (s State) Next(to State) (State, error) { return transitions.Next(s, to) }

// Terminal reports whether nothing can follow.
func (s State) Terminal() bool {
	switch s {
	case Succeeded, Failed, Cancelled, Rejected, Expired:
		return true
	}
	return false
}
