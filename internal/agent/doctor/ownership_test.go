package doctor

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestStrays_PurgesOnlyOwnJobs(t *testing.T) {
	f := Facts{
		KnownLanes: map[gang.LaneID]bool{"aaaaaa-0": true},
		Ownership:  Ownership{Installation: "aaaaaa", Orphans: map[gang.LaneID]gang.ID{"aaaaaa-1": "g", "disowned": "g"}},
		Nomad: Nomad{Jobs: map[gang.LaneID]string{
			"aaaaaa-0": "recorded", "aaaaaa-1": "orphan", "aaaaaa-2": "stray", "bbbbbb-0": "foreign", "disowned": "outdated", "released": "unstamped",
		}},
	}
	var purged []string
	for _, finding := range f.strayJobFindings() {
		purged = append(purged, finding.Job)
	}
	if want := []string{"orphan", "stray", "outdated"}; !slices.Equal(purged, want) {
		t.Errorf("purges %v, want %v", purged, want)
	}
}
