package coordinator

import "github.com/gangd/gangd/internal/gang"

// Census is what the leader has, for who compares it with what there is.
type Census struct {
	Lanes []gang.Lane
	Gangs map[gang.ID]bool
	// Templates are those of gangs that wait.
	Templates map[string]bool
	// Results are those of the gangs that ended last, at most censusResults.
	Results map[gang.ID]gang.Artifact

	Conditions []gang.Condition

	Installation gang.Installation
	// Orphans are its live lanes that have no record. Withheld nodes run those, or foreign ones.
	Orphans  map[gang.LaneID]Run
	Withheld []string
}

const censusResults = 5

func (v View) Census() Census {
	out := Census{Gangs: make(map[gang.ID]bool, len(v.core.gangs.all())), Templates: make(map[string]bool), Results: v.core.retention.latestResults(censusResults)}
	for _, l := range v.core.lanes.all() {
		out.Lanes = append(out.Lanes, l.rec)
	}
	for _, g := range v.core.gangs.all() {
		out.Gangs[g.rec.ID] = true
		if g.rec.State == gang.Queued {
			out.Templates[g.rec.Template] = true
		}
	}
	out.Conditions = v.Conditions()
	out.Installation, out.Orphans, out.Withheld = v.core.strays.installation, v.core.strays.orphanRuns(), sortedIDs(v.core.strays.onNode)
	return out
}
