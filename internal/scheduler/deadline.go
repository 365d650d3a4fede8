package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// firstStepBy is when a gang must take its first step to meet target_wait, or the zero time.
func (w *pending) firstStepBy() time.Time {
	if w.tier.TargetWait == 0 || w.Attempt > 1 || w.Spec.Warmup {
		return time.Time{}
	}
	return w.Submitted.Add(w.tier.TargetWait)
}

// deadlineOf is when a gang must have finished, or the zero time.
func deadlineOf(s *gang.Spec) time.Time {
	if s.DeadlineMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.DeadlineMillis)
}

func after(at, limit time.Time) bool { return !limit.IsZero() && at.After(limit) }

// misses counts the gang's service levels that a first step and an end would miss.
func (w *pending) misses(firstStep, end time.Time) int {
	return btoi(after(firstStep, w.firstStepBy())) + btoi(after(end, deadlineOf(w.Spec)))
}

// latestStart is the last time, in Unix nanoseconds, at which a gang could start and still
// meet one of its service levels.
type latestStart struct {
	at   int64
	gang *pending
}

func (a latestStart) compare(b latestStart) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return bySeq(a.gang, b.gang)
}

func (w *pending) latestStarts() (out []latestStart) {
	if by := w.firstStepBy(); !by.IsZero() {
		out = append(out, latestStart{by.UnixNano(), w})
	}
	if by := deadlineOf(w.Spec); !by.IsZero() {
		out = append(out, latestStart{by.Add(-w.shortest).UnixNano(), w})
	}
	return out
}

// deadlineIndex holds the latest starts of a line's gangs, in order.
type deadlineIndex []latestStart

func (x *deadlineIndex) insert(w *pending) {
	for _, s := range w.latestStarts() {
		at, _ := slices.BinarySearchFunc(*x, s, latestStart.compare)
		*x = slices.Insert(*x, at, s)
	}
}

func (x *deadlineIndex) remove(w *pending) {
	for _, s := range w.latestStarts() {
		at, _ := slices.BinarySearchFunc(*x, s, latestStart.compare)
		*x = slices.Delete(*x, at, at+1)
	}
}

// rebuild must follow a change of the tier's target_wait.
func (x *deadlineIndex) rebuild(gangs []*pending) {
	*x = nil
	for _, w := range gangs {
		*x = append(*x, w.latestStarts()...)
	}
	slices.SortFunc(*x, latestStart.compare)
}

// from returns the entries at or after a time.
func (x deadlineIndex) from(t time.Time) deadlineIndex {
	at, _ := slices.BinarySearchFunc(x, t.UnixNano(), func(s latestStart, t int64) int { return cmp.Compare(s.at, t) })
	return x[at:]
}

// urgentAt returns when the next gang becomes urgent, or the zero time.
func (x deadlineIndex) urgentAt(now time.Time) time.Time {
	if len(x) == 0 {
		return time.Time{}
	}
	if later := x.from(now.Add(tuning.urgentWithin + 1)); len(later) > 0 {
		return time.Unix(0, later[0].at).Add(-tuning.urgentWithin).In(now.Location())
	}
	return time.Time{}
}

// urgentIn lists a tier's gangs that can still meet a service level, but only if they start
// soon. The least slack comes first.
func (o *ordering) urgentIn(t *tier) []*pending {
	if gangs, known := o.urgent[t]; known || o.e.cfg.Policy.Arrival {
		return gangs
	}
	var starts []latestStart
	for _, l := range t.lines {
		if len(l.deadlines) == 0 {
			continue
		}
		feasible := l.deadlines.from(o.e.now)
		for _, s := range feasible[:min(len(feasible), tuning.maxUrgentPerTenant)] {
			if s.at <= o.e.now.Add(tuning.urgentWithin).UnixNano() && o.include(s.gang) {
				starts = append(starts, s)
			}
		}
	}
	slices.SortFunc(starts, latestStart.compare)
	if len(o.e.cfg.Organizations) > 0 {
		starts = limitByOrganization(starts)
	}
	gangs := make([]*pending, min(len(starts), tuning.maxUrgent))
	for i := range gangs {
		gangs[i] = starts[i].gang
	}
	if o.urgent == nil {
		o.urgent = make(map[*tier][]*pending)
	}
	o.urgent[t] = gangs
	return gangs
}

// limitByOrganization leaves an organization as many urgent gangs as one tenant may have.
func limitByOrganization(starts []latestStart) []latestStart {
	counts := make(map[*fairshare.Account]int)
	return slices.DeleteFunc(starts, func(s latestStart) bool {
		top := s.gang.tenant.Top()
		counts[top]++
		return counts[top] > tuning.maxUrgentPerTenant
	})
}

// nextUrgent returns the most urgent gang that may pass the tier's next gang by fair share.
// Any may pass a gang that has waited only briefly. After that only the gang's own tenant
// passes it, and only for a deadline. Urgency therefore changes no long-run share.
func (o *ordering) nextUrgent(t *tier) *pending {
	urgent := o.urgentIn(t)
	if len(urgent) == 0 {
		return nil
	}
	next, brief := o.first(t), tuning.keepPosition
	if next == nil { // the urgent ones became runnable after their line was passed, and get their turns in the next pass
		return nil
	}
	if t.TargetWait > 0 {
		brief = min(brief, tuning.overtakenTargets*t.TargetWait)
	}
	for _, w := range urgent {
		if o.remains(w) && (o.e.now.Sub(next.Submitted) < brief || w.Spec.DeadlineMillis != 0 && w.tenant == next.tenant) {
			return w
		}
	}
	return nil
}
