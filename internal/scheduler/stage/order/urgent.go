package order

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// UrgentWithin is how close a gang must be to its latest start before its deadline or target_wait affects the order.
const UrgentWithin = 10 * time.Minute

const (
	// An urgent gang may overtake only a gang that has waited briefly: less than StickyAfter, and less than
	// overtakenTargets times target_wait.
	overtakenTargets = 4
	// MaxUrgent limits the urgent gangs of a tier, and maxUrgentPerTenant those of one tenant in the tier.
	MaxUrgent          = 64
	maxUrgentPerTenant = 8
)

// UrgentAt returns when the next gang becomes urgent, or the zero time.
func UrgentAt(deadlines state.DeadlineIndex, now time.Time) time.Time {
	if len(deadlines) == 0 {
		return time.Time{}
	}
	if later := deadlines.From(now.Add(UrgentWithin + 1)); len(later) > 0 {
		return time.Unix(0, later[0].At).Add(-UrgentWithin).In(now.Location())
	}
	return time.Time{}
}

// urgentIn lists a tier's gangs that can still meet their deadline or target_wait, but only if they start soon. The
// gang that must start soonest comes first.
func (o *Ordering) urgentIn(t *state.Tier) []*state.Pending {
	if gangs, known := o.urgent[t]; known || o.Engine.Config.Policy.Arrival {
		return gangs
	}
	var starts []state.LatestStart
	for _, l := range t.TenantLines {
		if len(l.Deadlines) == 0 {
			continue
		}
		feasible := l.Deadlines.From(o.Engine.Now)
		for _, s := range feasible[:min(len(feasible), maxUrgentPerTenant)] {
			if s.At <= o.Engine.Now.Add(UrgentWithin).UnixNano() && o.include(s.Gang) {
				starts = append(starts, s)
			}
		}
	}
	slices.SortFunc(starts, state.LatestStart.Compare)
	if len(o.Engine.Config.Organizations) > 0 {
		starts = limitByOrganization(starts)
	}
	gangs := make([]*state.Pending, min(len(starts), MaxUrgent))
	for i := range gangs {
		gangs[i] = starts[i].Gang
	}
	if o.urgent == nil {
		o.urgent = make(map[*state.Tier][]*state.Pending)
	}
	o.urgent[t] = gangs
	return gangs
}

// limitByOrganization limits each organization to as many urgent gangs as one tenant may have.
func limitByOrganization(starts []state.LatestStart) []state.LatestStart {
	counts := make(map[*fairshare.Account]int)
	return slices.DeleteFunc(starts, func(s state.LatestStart) bool {
		top := s.Gang.Tenant.Top()
		counts[top]++
		return counts[top] > maxUrgentPerTenant
	})
}

// nextUrgent returns the most urgent gang that may overtake the tier's next gang by fair share. Any urgent gang may
// overtake a gang that has waited only briefly. After that, only a gang of the same tenant may, and only for a
// deadline. Urgency therefore changes no long-run share.
func (o *Ordering) nextUrgent(t *state.Tier) *state.Pending {
	urgent := o.urgentIn(t)
	if len(urgent) == 0 {
		return nil
	}
	next := o.First(t)
	brief := StickyAfter
	// The urgent gangs became runnable after their tenant's gangs were scanned. The next pass evaluates them.
	if next == nil {
		return nil
	}
	if t.TargetWait > 0 {
		brief = min(brief, overtakenTargets*t.TargetWait)
	}
	for _, pending := range urgent {
		if o.Remains(pending) && (o.Engine.Now.Sub(next.Submitted) < brief || pending.Spec.DeadlineMillis != 0 && pending.Tenant == next.Tenant) {
			return pending
		}
	}
	return nil
}
