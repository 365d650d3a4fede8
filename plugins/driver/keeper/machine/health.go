package machine

import (
	"fmt"
	"slices"
)

// A runner that serves one gang after another may keep something of each. It is taken
// for ill when it holds half as much again as after its first run, and leastGrowth more.
const leastGrowth = 512 << 20

// health is what is known of a runner from one run to the next.
type health struct {
	runs       int
	firstBytes uint64 // held after the first run
	// limitBytes is what it may hold beside the private copies of its models.
	limitBytes int64

	// The rest is zero unless the lane parks models.
	active modelKey
	// known are the models that have run. The first run of each may raise the limit, because it
	// brings its own code and buffers.
	known []modelKey
	// modelBytes is the size of the private copies. The peak is excused, since an allocator may keep freed memory.
	modelBytes, peakModelBytes int64
	// inFlux is true during a load or an eviction, whose memory is unknown.
	inFlux bool
}

// observe follows the models of a lane that parks.
func (h *health) observe(s *modelSet) {
	if x := s.in(modelActive); x != nil {
		h.active = x.key
	}
	h.modelBytes = s.sum(func(x *model) int64 { return x.privateBytes })
	h.peakModelBytes = max(h.peakModelBytes, h.modelBytes)
	h.inFlux = s.in(modelLoading) != nil || s.in(modelEvicting) != nil
}

// ranOnce notes what the runner holds after a run, and says why it should not have
// another; empty where it may.
func (h *health) ranOnce(heldBytes uint64) string {
	if h.runs++; h.inFlux {
		return ""
	}
	if len(h.known) < maxRememberedModels && !slices.Contains(h.known, h.active) {
		limit := int64(heldBytes+max(heldBytes/2, leastGrowth)) - h.modelBytes
		if h.known == nil {
			h.firstBytes, h.limitBytes = heldBytes, limit
		}
		h.known, h.limitBytes = append(h.known, h.active), max(h.limitBytes, limit)
	}
	if int64(heldBytes) <= h.limitBytes+h.peakModelBytes {
		return ""
	}
	return fmt.Sprintf("the runner's memory grew from %d MiB after its first run to %d MiB after run %d: probable memory leak",
		h.firstBytes>>20, heldBytes>>20, h.runs)
}
