package cluster

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// RAM describes the inactive models in the host RAM of a lane that can switch models. Snapshots share it, so it must
// be replaced rather than modified.
type RAM struct {
	// Parked are the lane keys of the models that can be woken.
	Parked []string `json:"parked,omitempty"`
	// Loading is the lane key of a model that is being loaded in the background. It should be parked by LoadedBy, in
	// Unix nanoseconds.
	Loading  string `json:"loading,omitempty"`
	LoadedBy int64  `json:"loaded_by_unix_ns,omitempty"`
	// Slots is the maximum number of parked and loading models together.
	Slots     int  `json:"slots,omitempty"`
	NoPreload bool `json:"no_preload,omitempty"`
	// RetryAt delays the next background load after one that did not finish, in Unix nanoseconds.
	RetryAt int64 `json:"retry_at_unix_ns,omitempty"`
}

// Has reports whether a model is parked. It is false for a nil RAM.
func (r *RAM) Has(model string) bool { return r != nil && slices.Contains(r.Parked, model) }

// Full reports whether another model would need an eviction.
func (r *RAM) Full() bool {
	return len(r.Parked) >= r.Slots || r.Loading != "" && len(r.Parked)+1 >= r.Slots
}

// Without returns a copy that lacks a model.
func (r *RAM) Without(model string) *RAM {
	out := *r
	out.Parked = nil
	for _, m := range r.Parked {
		if m != model {
			out.Parked = append(out.Parked, m)
		}
	}
	if out.Loading == model {
		out.Loading = ""
		out.LoadedBy = 0
	}
	return &out
}

// CanSwitchTo reports whether a member of a model on these GPUs would switch the lane to that model, keeping the
// lane's runner and host RAM.
func (s *WarmSet) CanSwitchTo(model string, gpus Mask) bool {
	return s.RAM != nil && s.GPUs == gpus && model != "" && model != s.Model && gang.FamilyOfLaneKey(model) == gang.FamilyOfLaneKey(s.Model)
}

func (s *WarmSet) checkRAM() error {
	r := s.RAM
	if r == nil {
		return nil
	}
	if r.Slots < 0 || r.Slots > gang.MaxParkedModels || len(r.Parked) > r.Slots {
		return fmt.Errorf("the lane on GPUs %v has %d parked models in %d slots", s.GPUs.Indexes(), len(r.Parked), r.Slots)
	}
	for i, m := range r.Parked {
		if !s.CanSwitchTo(m, s.GPUs) || m == r.Loading || slices.Contains(r.Parked[:i], m) {
			return fmt.Errorf("the lane of %q on GPUs %v cannot have %q parked", s.Model, s.GPUs.Indexes(), m)
		}
	}
	if r.Loading != "" && (!s.CanSwitchTo(r.Loading, s.GPUs) || len(r.Parked) == r.Slots) {
		return fmt.Errorf("the lane of %q on GPUs %v cannot be loading %q", s.Model, s.GPUs.Indexes(), r.Loading)
	}
	return nil
}

func (n *Node) checkRAM() error {
	for i := range n.warm.ran {
		if err := n.warm.ran[i].checkRAM(); err != nil {
			return fmt.Errorf("node %s: %w", n.ID, err)
		}
	}
	return nil
}

// Lane returns the lane on exactly these GPUs, or nil. It is valid until the node's lanes change,
// and the caller must not modify it.
func (n *Node) Lane(gpus Mask) *WarmSet {
	for i := range n.warm.ran {
		if n.warm.ran[i].GPUs == gpus {
			return &n.warm.ran[i]
		}
	}
	return nil
}

// SetRAM replaces the RAM of the lane on exactly these GPUs, which must exist.
func (n *Node) SetRAM(gpus Mask, r *RAM) {
	n.lanes.count(n, -1)
	n.Lane(gpus).RAM = r
	n.lanes.count(n, +1)
}

// HasParking reports whether any usable lane can switch models.
func (c *Cluster) HasParking() bool { return c.lanes.parking > 0 }

// ParkedCopies counts the usable lanes of a pool's width that have its model parked.
func (c *Cluster) ParkedCopies(p Pool) int { return c.lanes.parked[p].lanes }

// Copies counts the usable lanes of a pool's width on which its model is active, parked or loading.
func (c *Cluster) Copies(p Pool) int {
	return c.lanes.pools[p].lanes + c.lanes.parked[p].lanes + c.lanes.loading[p].lanes
}
