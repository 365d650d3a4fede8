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
	// limitBytes is how much memory the runner may hold, not counting its models.
	limitBytes int64
	// modelsRun lists the models that have had a run. The first run of each model may raise the limit, because it
	// loads that model's code and buffers.
	modelsRun []modelset.Key

	// The remaining fields are zero unless the lane parks models.
	activeModel modelset.Key
	// modelBytes is the memory that the models occupy in the ranks' own processes, as opposed to the shared
	// directories. The limit is raised by the peak of that size, because an allocator may keep freed memory.
	modelBytes, peakModelBytes int64
	// modelBytesInexact is true during a load or an eviction, when modelBytes is only an estimate.
	modelBytesInexact bool
}

func (d *leakDetector) setActiveModel(key modelset.Key) { d.activeModel = key }

func (d *leakDetector) setModelBytes(bytes int64, exact bool) {
	d.modelBytes = bytes
	d.peakModelBytes = max(d.peakModelBytes, bytes)
	d.modelBytesInexact = !exact
}

// afterRun records the memory that the runner holds after a run. It returns why the runner must not get another run, or "".
func (d *leakDetector) afterRun(heldBytes uint64) string {
	d.runs++
	if d.modelBytesInexact {
		return ""
	}
	firstRunOfModel := !slices.Contains(d.modelsRun, d.activeModel)
	historyFull := len(d.modelsRun) >= modelset.MaxHistory
	if firstRunOfModel && !historyFull {
		allowedGrowth := max(heldBytes/2, minLeakBytes)
		limit := int64(heldBytes+allowedGrowth) - d.modelBytes
		if d.modelsRun == nil {
			d.firstBytes = heldBytes
			d.limitBytes = limit
		}
		d.modelsRun = append(d.modelsRun, d.activeModel)
		d.limitBytes = max(d.limitBytes, limit)
	}
	if int64(heldBytes) <= d.limitBytes+d.peakModelBytes {
		return ""
	}
	return fmt.Sprintf("the runner's memory grew from %d MiB after its first run to %d MiB after run %d: probable memory leak",
		d.firstBytes>>20, heldBytes>>20, d.runs)
}
