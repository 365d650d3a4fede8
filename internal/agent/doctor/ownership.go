package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Ownership is the leader's view of lanes that have no record.
type Ownership struct {
	Installation gang.Installation
	// Orphans maps this installation's live lanes without a record to their gangs, if those are known.
	Orphans map[gang.LaneID]gang.ID
}

// UnrecordedLanes lists this installation's lanes that have a job but no record. Lanes of other installations are never purged.
func (f Facts) UnrecordedLanes() []gang.LaneID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.Nomad.Jobs)), func(lane gang.LaneID) bool {
		_, orphan := f.Ownership.Orphans[lane]
		return f.KnownLanes[lane] || !orphan && lane.Installation() != f.Ownership.Installation
	})
}

// strayJobFindings reports the Nomad jobs of this installation whose lanes have no record.
func (f Facts) strayJobFindings() (out []client.Finding) {
	for _, lane := range f.UnrecordedLanes() {
		job := f.Nomad.Jobs[lane]
		stray := client.Finding{Where: "nomad", Problem: fmt.Sprintf("job %s belongs to a lane that does not exist", job), Advice: "`gangd doctor -fix` purges it", Job: job}
		if id := f.Ownership.Orphans[lane]; id != "" {
			stray.Problem = fmt.Sprintf("job %s runs gang %s, but Consul has no record of that run, as after the restore of an older snapshot; its node takes no gangs", job, id)
			stray.Advice = "restore a newer snapshot, wait for the run to end, or stop it with `gangd doctor -fix`; without its record, its result is not published"
		}
		out = append(out, stray)
	}
	return out
}
