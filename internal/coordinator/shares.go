package coordinator

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Shares says who has how much, with what was charged, and how long gangs
// waited.
func (v View) Shares() gang.Shares {
	s := v.core.engine.Shares(v.core.now)
	v.core.stats.addTo(&s)
	totals, byOrganization := v.core.ledger.Totals(), make(map[string]int64)
	for i, t := range s.Tenants {
		if total, ok := totals[t.Name]; ok {
			s.Tenants[i].GPUMillis = total
			delete(totals, t.Name)
			byOrganization[t.Organization] += total
		}
	}
	for i, o := range s.Organizations {
		s.Organizations[i].GPUMillis = byOrganization[o.Name]
	}
	for name, total := range totals { // the engine forgets tenants, what they were charged stays
		s.Tenants = append(s.Tenants, gang.TenantShare{Name: name, Weight: 1, GPUMillis: total})
	}
	slices.SortFunc(s.Tenants, func(a, b gang.TenantShare) int { return cmp.Compare(a.Name, b.Name) })
	v.addActivity(&s)
	s.Parking = v.parkingSummary()
	oldest := make(map[string]int64)
	for _, g := range v.core.gangs.all() {
		if _, known := oldest[g.rec.Tier]; !known && g.rec.State == gang.Queued && !v.core.held(g) && !g.rec.Blocked {
			oldest[g.rec.Tier] = gang.Millis(v.core.now) - cmp.Or(g.rec.Times.Queued, g.rec.Accepted)
		}
	}
	for i := range s.Tiers {
		row := &s.Tiers[i]
		row.OldestMillis = max(0, oldest[row.Name])
		sorted := v.core.queue.recentWaits(row.Name)
		if len(sorted) == 0 {
			continue
		}
		row.Starts, row.MedianMillis = len(sorted), sorted[len(sorted)/2]
	}
	return s
}

// outlook says all that is known of a gang, and what is to be expected of it.
func (v View) outlook(g *entry) gang.Outlook {
	reasons := v.core.engine.Explainer(v.core.now)
	out := gang.Outlook{Status: v.describe(g, true, reasons)}
	if g.inEngine {
		out.Ahead, out.Waiting = reasons.Ahead(g.rec.ID, gang.MaxAhead)
		v.explainAhead(&out, reasons)
	}
	if g.rec.State == gang.Queued {
		out.ModelLocation = v.locateModel(g.spec)
	}
	out.Starts, out.Ends = v.expectedTimes(g, out.Wait)
	if g.rec.State.Placed() {
		_, ends, protected := v.core.engine.Expect(g.rec.ID, v.core.now)
		if !ends.IsZero() {
			out.Ends = gang.Millis(ends)
		}
		if !protected.IsZero() {
			out.Protected = gang.Millis(protected)
		}
	}
	return out
}
