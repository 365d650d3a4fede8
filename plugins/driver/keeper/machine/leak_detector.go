package machine

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
)

// minLeakBytes is the minimum growth that counts as a leak.
const minLeakBytes = 512 << 20

// leakDetector tracks the memory of a resident runner, which may retain some memory from each gang. It detects a leak
// once the memory has grown by half since the first run, and by at least minLeakBytes.
type leakDetector struct {
	runs       int
	firstBytes uint64 // the memory held after the first run
	// limitBytes is how much memory the runner may hold in addition to the private copies of its models.
	limitBytes int64
	// known lists the models that have run. The first run of each may raise the limit, because it loads its own code
	// and buffers.
	known []modelset.Key

	// The remaining fields are zero unless the lane parks models.
	active modelset.Key
	// modelBytes is the size of the models' private copies. The runner is allowed their peak size, since an allocator
	// may keep freed memory.
	modelBytes, peakModelBytes int64
	// inFlux is true during a load or an eviction, whose memory use is unknown.
	inFlux bool
}

func (d *leakDetector) setActiveModel(key modelset.Key) { d.active = key }

func (d *leakDetector) setModelBytes(bytes int64, exact bool) {
	d.modelBytes = bytes
	d.peakModelBytes = max(d.peakModelBytes, bytes)
	d.inFlux = !exact
}

// afterRun records the memory that the runner holds after a run. It returns why the runner must not get another run, or "".
func (d *leakDetector) afterRun(heldBytes uint64) string {
	d.runs++
	if d.inFlux {
		return ""
	}
	if len(d.known) < modelset.MaxHistory && !slices.Contains(d.known, d.active) {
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
