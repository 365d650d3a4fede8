package scheduler

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// phase is the reason for a gang's position in the order.
type phase int

const (
	byShare phase = iota
	byGuarantee
	byMinShare
	byFlood
)

// ordering yields each pending gang at most once, in the order in which gangs may start.
// It computes the next gang on demand, because every start changes a tenant's share.
type ordering struct {
	entitlements
	id      uint64
	include func(*pending) bool
	// urgent holds the results of urgentIn until the queue changes.
	urgent map[*tier][]*pending
}

// newOrdering orders the gangs that include accepts.
func newOrdering(e *Engine, include func(*pending) bool) *ordering {
	e.queue.orderings++
	return &ordering{entitlements: e.entitlements(), id: e.queue.orderings, include: include}
}

// waitsForGPUs reports whether a gang waits only for its quota, or for GPUs that the idle cluster would have.
func (e *Engine) waitsForGPUs(w *pending) bool {
	return !w.Held && w.plan == nil && !e.backsOff(w) && !e.cache.stuck(w.shape)
}

// runnable reports whether a gang gets turns.
func (e *Engine) runnable(w *pending) bool {
	return e.waitsForGPUs(w) && (!w.overQuota() || e.mayFreeQuota(w))
}

// blocked reports whether a gang waited for GPUs in the last decision, rather than for its quota.
func (e *Engine) blocked(w *pending) bool {
	return e.runnable(w) && (w.reservation != nil || !w.overQuota())
}

func (o *ordering) remains(w *pending) bool {
	return w.turn != o.id && w.queued() && (w.subqueue.skipped != o.id || w.shortest < w.subqueue.skippedFrom) && o.include(w)
}

// take marks a gang, which may be nil, as yielded.
func (o *ordering) take(w *pending) *pending {
	if w != nil {
		w.turn = o.id
	}
	return w
}

// share is the usage per unit of weight of a tenant's organization, without some of its running GPUs.
func (o *ordering) share(t *fairshare.Account, excluded int) float64 {
	if o.e.cfg.Policy.Arrival {
		return 0
	}
	return t.Top().Usage(excluded)
}

// rank is a gang's sort key within its tier: by organization, by tenant, and by arrival.
type rank struct {
	share, lead float64
	seq         uint64
}

func (a rank) compare(b rank) int {
	switch {
	case a.share != b.share:
		return cmp.Compare(a.share, b.share)
	case a.lead != b.lead:
		return cmp.Compare(a.lead, b.lead)
	}
	return cmp.Compare(a.seq, b.seq)
}

func (o *ordering) rankAt(t *fairshare.Account, excluded int, seq uint64) rank {
	if o.e.cfg.Policy.Arrival {
		return rank{seq: seq}
	}
	return rank{t.Top().Usage(excluded), t.Lead(), seq}
}

// rankOf does not count what an organization backfilled past the gang, so that it keeps its position.
func (o *ordering) rankOf(w *pending) rank { return o.rankAt(w.tenant, w.passed, w.Seq) }

// firstIn returns the first remaining gang of a line. If want is not nil, it returns the
// first such gang, within a limited distance, that want accepts.
func (o *ordering) firstIn(l *line, want func(*pending) bool) *pending {
	if l.ordering != o.id {
		l.ordering = o.id
		l.Rewind()
	}
	if first := l.Seek(math.MaxInt64, o.remains); want == nil {
		return first
	}
	for _, w := range l.Rest()[:min(len(l.Rest()), tuning.maxLookahead)] {
		if want(w) && o.remains(w) {
			return w
		}
	}
	return nil
}

// firstAmong returns the best-ranked of the gangs that pick chooses from a tier's lines.
func (o *ordering) firstAmong(t *tier, pick func(*line) *pending) (first *pending) {
	var best rank
	for _, l := range t.lines {
		if first != nil && o.share(l.tenant, l.tenant.Top().Backfilled) > best.share {
			continue
		}
		if w := pick(l); w != nil && (first == nil || o.rankOf(w).compare(best) < 0) {
			first, best = w, o.rankOf(w)
		}
	}
	return first
}

// first returns a tier's first remaining gang by fair share.
func (o *ordering) first(t *tier) *pending {
	return o.firstAmong(t, func(l *line) *pending { return o.firstIn(l, nil) })
}

// entitled returns a tier's first gang if it may pass the tiers above.
func (o *ordering) entitled(t *tier) (*pending, phase) {
	if !o.behind(t) {
		return nil, byShare
	}
	if w := o.firstToPass(t); w != nil && o.passes(w) != byShare {
		return w, o.passes(w)
	}
	return nil, byShare
}

// firstToPass returns a tier's first gang that would gain from passing the tiers above.
func (o *ordering) firstToPass(t *tier) *pending {
	return o.firstAmong(t, func(l *line) *pending { return o.firstIn(l, o.gainsByPassing) })
}

// guaranteed returns a tier's first gang that is within a guarantee.
func (o *ordering) guaranteed(t *tier) *pending {
	return o.firstAmong(t, func(l *line) *pending {
		if !o.guarantees(l.tenant, t, 1-l.tenant.Planned) { // a gang with a plan keeps its position
			return nil
		}
		return o.firstIn(l, func(w *pending) bool { return o.withinGuarantee(w, smallest(w.Spec)) })
	})
}

// kept returns the gang that keeps its position, after the older gangs of its tenant.
func (o *ordering) kept(t *tier) *pending {
	k := t.kept
	if !k.queued() || k.turn == o.id || k.inDebt() || o.e.cfg.Policy.Arrival {
		return nil
	}
	at, _ := t.findLine(k.tenant.Name)
	return o.firstIn(t.lines[at], func(w *pending) bool { return w.Seq <= k.Seq })
}

// inDebt reports whether the gang's owner has been ahead of its share. It then keeps no position, or
// wide gangs would alternate whatever their weights. Waiting repays the debt.
func (w *pending) inDebt() bool { return w.tenant.Bias() > 0 }

// ahead returns a gang that precedes the fair-share order of its tier.
func (o *ordering) ahead(t *tier) *pending {
	if w := o.kept(t); w != nil {
		return w
	}
	return o.nextUrgent(t)
}

// all lists every remaining gang in the order that holds while no gang starts.
func (o *ordering) all() (out []*pending) {
	for _, w := range slices.SortedFunc(slices.Values(o.e.queue.orgLeaders), byLeadership) {
		if w.queued() && o.remains(w) {
			out = append(out, o.take(w))
		}
	}
	for _, t := range o.e.tiers {
		for w := o.guaranteed(t); w != nil; w = o.guaranteed(t) {
			out = append(out, o.take(w))
		}
	}
	for _, t := range o.e.tiers {
		if w, _ := o.entitled(t); w != nil {
			out = append(out, o.take(w))
		}
	}
	for _, t := range o.e.tiers {
		for w := o.ahead(t); w != nil; w = o.ahead(t) {
			out = append(out, o.take(w))
		}
		for range tuning.reservations {
			if w := cmp.Or(o.ahead(t), o.first(t)); w != nil {
				out = append(out, o.take(w))
			}
		}
		out = o.appendRest(out, t)
	}
	return out
}

// appendRest appends a tier's remaining gangs by their tenants' shares, then by arrival.
func (o *ordering) appendRest(out []*pending, t *tier) []*pending {
	byRank := func(a, b *line) int { return o.rankAt(a.tenant, 0, 0).compare(o.rankAt(b.tenant, 0, 0)) }
	lines := slices.SortedFunc(slices.Values(t.lines), byRank)
	tied := len(out) // where the gangs of the tenants with the current share begin
	for i, l := range lines {
		for _, w := range l.All() {
			if o.remains(w) {
				out = append(out, w)
			}
		}
		if i+1 == len(lines) || byRank(lines[i+1], l) != 0 {
			slices.SortFunc(out[tied:], bySeq)
			tied = len(out)
		}
	}
	return out
}

// noteLeaders finds each tier's first blocked gang after a decision. Deadlines do not count,
// so that urgent gangs cannot starve the others.
func (e *Engine) noteLeaders() {
	o := newOrdering(e, func(w *pending) bool { return !w.Spec.Warmup && e.blocked(w) })
	for _, t := range e.tiers {
		if t.leader = o.kept(t); t.leader == nil {
			t.leader = o.first(t)
		}
	}
}

// accrue credits the time since the last decision to the tiers and their leaders.
func (e *Engine) accrue(elapsed time.Duration) {
	for _, t := range e.tiers {
		e.entitlements().accrueCredit(t, max(0, elapsed))
		w := t.leader
		if !w.queued() {
			t.blockedFor = 0
			continue
		}
		t.blockedFor += max(0, elapsed)
		if w.leading += max(0, elapsed); w.leading >= tuning.keepPosition && !(t.kept.queued() && e.blocked(t.kept) && !t.kept.inDebt()) {
			t.kept = w
		}
	}
}
