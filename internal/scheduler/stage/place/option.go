package place

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// action is how a gang gets its GPUs.
type action int

const (
	StartNow action = iota
	Preempt
	Wait
)

// Source selects the lanes that a search considers.
type Source int

const (
	Anywhere Source = iota
	// OnWarm selects lanes that have the gang's model on their GPUs. OnParked also selects lanes that have it in host RAM.
	OnWarm
	OnParked
)

// Restrict limits a size to the source. It reports false if such a search is pointless.
func (from Source) Restrict(nodes *cluster.Cluster, s *shape.Shape, size placement.Size) (placement.Size, bool) {
	if from == Anywhere {
		return size, true
	}
	size.Warm = s.Lane
	size.Parked = from == OnParked
	return size, s.LoadMatters && (!size.Parked || s.Parked(nodes, &size))
}

// Option is one way for a gang to start.
type Option struct {
	Action action
	Target *placement.Result
	Holds  []reservation.Hold
	// Delay is the time until the gang holds the GPUs.
	Delay time.Duration
	// Victims is set for a preemption. VictimLoss is the GPU time that stopping them wastes, in GPU-seconds.
	Victims    []*protect.Victim
	VictimLoss float64
	// Reservation is set for a wait.
	Reservation *reservation.Reservation
	price       price
}
