package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Ownership is what the leader knows of lanes that have no record.
type Ownership struct {
	Installation gang.Installation
	// Orphans are this installation's live ones, each with its gang if that is known.
	Orphans map[gang.LaneID]gang.ID
}

// strays finds this installation's jobs that have no record. Those of others are never purged.
func (f Facts) strays() (out []Finding) {
	for _, lane := range slices.Sorted(maps.Keys(f.Nomad.Jobs)) {
		job := f.Nomad.Jobs[lane]
		switch id, orphan := f.Ownership.Orphans[lane]; {
		case f.Known[lane]:
		case orphan && id != "":
			out = append(out, Finding{
				Where: "nomad", Job: job,
				Problem: fmt.Sprintf("job %s runs gang %s, but Consul has no record of that run, as after the restore of an older snapshot; its node takes no gangs", job, id),
				Do:      "restore a newer snapshot, wait for the run to end, or stop it with `gangd doctor -fix`; without its record, its result is not published",
			})
		case orphan || lane.Installation() == f.Ownership.Installation:
			out = append(out, Finding{Where: "nomad", Problem: fmt.Sprintf("job %s belongs to a lane that does not exist", job), Do: "`gangd doctor -fix` purges it", Job: job})
		}
	}
	return out
}
