package machine

import "fmt"

// A runner that serves one gang after another may keep something of each. It is taken
// for ill when it holds half as much again as after its first run, and leastGrowth more.
const leastGrowth = 512 << 20

// health is what is known of a runner from one run to the next.
type health struct {
	runs       int
	firstBytes uint64 // held after the first run
}

// ranOnce notes what the runner holds after a run, and says why it should not have
// another; empty where it may.
func (h *health) ranOnce(heldBytes uint64) string {
	if h.runs++; h.runs == 1 {
		h.firstBytes = heldBytes
	}
	if heldBytes <= h.firstBytes+max(h.firstBytes/2, leastGrowth) {
		return ""
	}
	return fmt.Sprintf("the runner's memory grew from %d MiB after its first run to %d MiB after run %d: probable memory leak",
		h.firstBytes>>20, heldBytes>>20, h.runs)
}
