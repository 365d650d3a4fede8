package video

import "github.com/gangd/gangd/internal/gang"

// State is a stage in a video's lifecycle.
type State string

// These comments are the descriptions in docs/reference/states.md.
const (
	// Queued: It is accepted, and waits while its tenant is at the `active` limit.
	Queued State = "queued"
	// Moderating: Its prompt and input image are being moderated.
	Moderating State = "moderating"
	// Scheduled: Its gang is pending, for the first time or again.
	Scheduled State = "scheduled"
	// Running: Its gang is running.
	Running State = "running"
	// Validating: The result is being decoded, checked and moderated.
	Validating State = "validating"
	// Publishing: The result has passed, and is being published.
	Publishing State = "publishing"
	// Succeeded: Its files can be downloaded.
	Succeeded State = "succeeded"
	// Failed: It ended with an error.
	Failed State = "failed"
	// Cancelled: It was cancelled or deleted. This takes effect once its gang has ended.
	Cancelled State = "cancelled"
	// Rejected: Moderation refused the request or the result.
	Rejected State = "rejected"
	// Expired: Its deadline passed. This takes effect once its gang has ended.
	Expired State = "expired"
)

// transitions is the only definition of a video's legal state changes. The chart in docs/reference/states.md is
// generated from it, and the one in doc.go is drawn by hand.
var transitions = gang.Table[State]{
	{From: Queued, To: []State{Moderating, Failed, Cancelled, Expired}},
	{From: Moderating, To: []State{Scheduled, Failed, Cancelled, Rejected, Expired}},
	{From: Scheduled, To: []State{Running, Failed, Cancelled, Expired}},
	{From: Running, To: []State{Scheduled, Validating, Failed, Cancelled, Expired}},
	{From: Validating, To: []State{Scheduled, Publishing, Failed, Cancelled, Rejected, Expired}},
	{From: Publishing, To: []State{Succeeded, Failed, Cancelled}}, // cancelled only by deletion
	{From: Succeeded},
	{From: Failed},
	{From: Cancelled},
	{From: Rejected},
	{From: Expired},
}

// Transitions returns the transition table, for charts and tests.
func Transitions() gang.Table[State] { return transitions }

// Next returns to if the transition from s is legal. Otherwise, it returns s and an error.
func (s State) Next(to State) (State, error) { return transitions.Next(s, to) }

// Terminal reports whether s is a final state.
func (s State) Terminal() bool {
	switch s {
	case Succeeded, Failed, Cancelled, Rejected, Expired:
		return true
	}
	return false
}
