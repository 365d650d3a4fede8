package check

import "time"

// Trigger is an event after which a GPU can be required to pass a check.
type Trigger string

// The values of Trigger.
const (
	OnJoin       Trigger = "join"
	OnFault      Trigger = "fault"
	OnQuarantine Trigger = "quarantine"
)

// Triggers returns all values of Trigger.
func Triggers() []Trigger { return []Trigger{OnJoin, OnFault, OnQuarantine} }

// Requirement is the agent's required_check block. The zero value requires nothing.
type Requirement struct {
	On       []Trigger
	Template string
	// Interval is the delay before a check that did not pass is retried.
	Interval time.Duration
}
