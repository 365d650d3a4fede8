package machine

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
)

// minLeakBytes is the least growth that counts as a leak.
const minLeakBytes = 512 << 20

// leakDetector owns the memory history of a resident runner, which may keep something of each gang.
// It finds a leak once the memory has grown by half since the first run, and by at least minLeakBytes.
type leakDetector struct {
	runs       int
	firstBytes uint64 // held after the first run
	// limitBytes is what the runner may hold beside the private copies of its models.
	limitBytes int64
	// known are the models that have run. The first run of each may raise the limit, because it
	// brings its own code and buffers.
	known []modelset.Key

	// The rest is zero unless the lane parks models.
	active modelset.Key
	// modelBytes is the size of the private copies. The peak is excused, since an allocator may keep freed memory.
	modelBytes, peakModelBytes int64
	// inFlux is true during a load or an eviction, whose memory is unknown.
	inFlux bool
}

func (d *leakDetector) setActiveModel(key modelset.Key) { d.active = key }

func (d *leakDetector) setModelBytes(bytes int64, exact bool) {
	d.modelBytes = bytes
	d.peakModelBytes = max(d.peakModelBytes, bytes)
	d.inFlux = !exact
}

// afterRun takes what the runner holds after a run. It returns why it must not have another, or "".
func (d *leakDetector) afterRun(heldBytes uint64) string {
	d.runs++
	if d.inFlux {
		return ""
	}
	if len(d.known) < modelset.MaxRemembered && !slices.Contains(d.known, d.active) {
		limit := int64(heldBytes+max(heldBytes/2, minLeakBytes)) - d.modelBytes
		if d.known == nil {
			d.firstBytes = heldBytes
			d.limitBytes = limit
		}
		d.known = append(d.known, d.active)
		d.limitBytes = max(d.limitBytes, limit)
	}
	if int64(heldBytes) <= d.limitBytes+d.peakModelBytes {
		return ""
	}
	return fmt.Sprintf("the runner's memory grew from %d MiB after its first run to %d MiB after run %d: probable memory leak",
		d.firstBytes>>20, heldBytes>>20, d.runs)
}
