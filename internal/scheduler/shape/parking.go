package shape

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// FamilyOf returns the pool of all models between which a pool's lanes can switch.
func FamilyOf(p cluster.Pool) cluster.Pool {
	return cluster.Pool{Model: gang.FamilyOfLaneKey(p.Model), Width: p.Width}
}

// Parked reports whether any lane of a size has the shape's model parked.
func (s *Shape) Parked(nodes *cluster.Cluster, size *placement.Size) bool {
	return nodes.HasParking() && nodes.ParkedCopies(s.Pool(size)) > 0
}

// AnyParked is Parked for any of the shape's sizes.
func (s *Shape) AnyParked(nodes *cluster.Cluster) bool {
	return nodes.HasParking() && slices.ContainsFunc(s.Sizes, func(size placement.Size) bool { return s.Parked(nodes, &size) })
}

// SetupOn returns the time to make one member's lane ready for a shape's model.
func (s *Shape) SetupOn(n *cluster.Node, gpus cluster.Mask, now time.Time) time.Duration {
	if n.Warm(s.Lane, gpus) {
		return 0
	}
	if l := n.Lane(gpus); l != nil && l.CanSwitchTo(s.Lane, gpus) {
		return s.SwitchTime(l.RAM, now)
	}
	return s.Load
}

// SwitchTime returns the time that a lane of the shape's family takes to switch to the shape's model.
func (s *Shape) SwitchTime(ram *cluster.RAM, now time.Time) time.Duration {
	switch {
	case ram.Has(s.Lane):
		return s.Wake
	case ram.Loading == s.Lane:
		return min(time.Duration(max(0, ram.LoadedBy-now.UnixNano()))+s.Wake, s.read)
	}
	return s.read
}
