package protect

import (
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Victim is a run that an option displaces.
type Victim struct {
	*state.Run
	Verdict
	Halt
	// Next is where it continues, smaller or elsewhere. It is nil if the run returns to the queue.
	Next *placement.Result
}

// Given is the number of GPUs that the victim's owner loses.
func (v *Victim) Given() int {
	if v.Next != nil {
		return v.Size.GPUs() - v.Next.Size.GPUs()
	}
	return v.Size.GPUs()
}
