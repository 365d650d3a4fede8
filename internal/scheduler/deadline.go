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

// deadlineIndex holds the latest starts of a tier's gangs, in order.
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
func (x *deadlineIndex) rebuild(t *tier) {
	*x = nil
	for _, l := range t.lines {
		for _, w := range l.All() {
			*x = append(*x, w.latestStarts()...)
		}
	}
	slices.SortFunc(*x, latestStart.compare)
}

// from returns the entries at or after a time.
func (x deadlineIndex) from(t time.Time) deadlineIndex {
	at, _ := slices.BinarySearchFunc(x, t.UnixNano(), func(s latestStart, t int64) int { return cmp.Compare(s.at, t) })
	return x[at:]
}

// nextUrgent returns when the next gang becomes urgent, or the zero time.
func (x deadlineIndex) nextUrgent(now time.Time) time.Time {
	if later := x.from(now.Add(tuning.urgentWithin + 1)); len(later) > 0 {
		return time.Unix(0, later[0].at).Add(-tuning.urgentWithin).In(now.Location())
	}
	return time.Time{}
}

// urgentGangs are a tier's gangs that can still meet a service level, but only if they start
// soon. The least slack comes first. The methods accept a nil receiver.
type urgentGangs struct {
	gangs []*pending
	tier  *tier
}

func (o *ordering) urgentIn(t *tier) *urgentGangs {
	if len(t.deadlines) == 0 || o.e.cfg.Policy.Arrival {
		return nil
	}
	if o.urgent == nil {
		o.urgent = make(map[*tier]*urgentGangs)
	}
	if o.urgent[t] == nil {
		u, limit := &urgentGangs{tier: t}, o.e.now.Add(tuning.urgentWithin).UnixNano()
		for _, s := range t.deadlines.from(o.e.now) {
			if s.at > limit || len(u.gangs) == tuning.maxUrgent {
				break
			}
			if o.include(s.gang) {
				u.gangs = append(u.gangs, s.gang)
			}
		}
		o.urgent[t] = u
	}
	return o.urgent[t]
}

func (u *urgentGangs) first(o *ordering, want func(*pending) bool) *pending {
	if at := slices.IndexFunc(u.gangs, func(w *pending) bool { return w.queued() && o.remains(w) && want(w) }); at >= 0 {
		return u.gangs[at]
	}
	return nil
}

// of returns a tenant's most urgent gang.
func (u *urgentGangs) of(t *fairshare.Account, o *ordering) *pending {
	if u == nil {
		return nil
	}
	return u.first(o, func(w *pending) bool { return w.tenant == t })
}

// withinShare returns the most urgent gang whose tenant may pass other tenants: one whose
// usage is at most the weighted mean of the tenants that wait in the tier.
func (u *urgentGangs) withinShare(o *ordering) *pending {
	if u == nil || len(u.gangs) == 0 {
		return nil
	}
	usage, weight := 0.0, 0.0
	for _, l := range u.tier.lines {
		usage, weight = usage+l.tenant.Usage(0)*l.tenant.Weight, weight+l.tenant.Weight
	}
	return u.first(o, func(w *pending) bool { return w.tenant.Usage(0)*weight <= usage })
}
