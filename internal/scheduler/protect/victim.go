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
	// Next is the placement on which the run continues after shrinking or moving. It is nil if the run returns to the queue.
	Next *placement.Result
}

// GPUsLost returns the number of GPUs that the victim's owner loses.
func (v *Victim) GPUsLost() int {
	if v.Next != nil {
		return v.Size.GPUs() - v.Next.Size.GPUs()
	}
	return v.Size.GPUs()
}
