package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// View is the read-only API of a Core. It is valid between two steps, on the
// goroutine that calls Step.
type View struct{ core *Core }

// View returns the read-only API of the core.
func (c *Core) View() View { return View{c} }

// Now returns the time of the last step.
func (v View) Now() time.Time { return v.core.now }

// Deciding reports whether the warm-up after a failover is over.
func (v View) Deciding() bool { return v.core.deciding() }

// Gang returns a gang with its specification, or nil if it is unknown.
func (v View) Gang(id gang.ID) *gang.Status {
	if g := v.core.gangs.get(id); g != nil {
		return new(v.status(g, true))
	}
	return nil
}

// Outlook returns a gang with its expected start and end, or nil if it is unknown.
func (v View) Outlook(id gang.ID) *gang.Outlook {
	if g := v.core.gangs.get(id); g != nil {
		return new(v.outlook(g))
	}
	return nil
}

// Statuses returns the known gangs among ids, without specifications.
func (v View) Statuses(ids []gang.ID) []gang.Status {
	var out []gang.Status
	reasons := v.core.engine.Explainer(v.core.now)
	for _, id := range ids {
		if g := v.core.gangs.get(id); g != nil {
			out = append(out, v.describe(g, false, reasons))
		}
	}
	return out
}

// Owners returns the tenant of each known gang among ids.
func (v View) Owners(ids map[gang.ID]bool) map[gang.ID]string {
	out := make(map[gang.ID]string, len(ids))
	for id := range ids {
		if g := v.core.gangs.get(id); g != nil {
			out[id] = g.rec.Tenant
		}
	}
	return out
}

// Tokens lists the tokens, without their hashes.
func (v View) Tokens() []auth.Token { return v.core.tokens.List() }

// Windows lists the maintenance windows by start time.
func (v View) Windows() []gang.WindowStatus { return v.core.maintenance.statuses() }

// GangsByState counts the gangs that are not archived.
func (v View) GangsByState() map[gang.State]int {
	out := make(map[gang.State]int)
	for _, g := range v.core.gangs.all() {
		out[g.rec.State]++
	}
	return out
}

// LaneCount returns the number of lanes that have a record.
func (v View) LaneCount() int { return v.core.lanes.count() }

// Cluster returns the engine's model of the nodes. Callers must not modify it.
func (v View) Cluster() *cluster.Cluster { return v.core.engine.Cluster() }

// EngineCounts returns the engine's counters for this term.
func (v View) EngineCounts() scheduler.Counts { return v.core.engine.Counts }

// Records yields each gang's record, as it is in memory, and its specification, which is nil if it was lost.
func (v View) Records(yield func(gang.Record, *gang.Spec) bool) {
	for _, g := range v.core.gangs.all() {
		spec := g.spec
		if g.noSpec {
			spec = nil
		}
		if !yield(g.rec, spec) {
			return
		}
	}
}

// LaneRecords returns the lanes' records as they are in memory.
func (v View) LaneRecords() (out []gang.Lane) {
	for _, l := range v.core.lanes.all() {
		out = append(out, l.rec)
	}
	return out
}
