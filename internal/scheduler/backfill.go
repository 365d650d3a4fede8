package scheduler

import "math"

// backfill yields a tier's gangs by fair share once the tier has used all its reservations.
// It skips the gangs that the cache rules out, most of them a whole class at a time.
type backfill struct {
	p    *pass
	tier *tier
	// heads holds each class's next gang. They are valid for this number of the pass's actions.
	heads   []*pending
	actions int
	// taken is the index of the head that was yielded last, or -1.
	taken int
}

func newBackfill(p *pass, t *tier) *backfill { return &backfill{p: p, tier: t, actions: -1} }

// next starts again from the front after every start or preemption.
func (b *backfill) next() *pending {
	if b.actions != b.p.actions {
		b.actions, b.heads = b.p.actions, b.heads[:0]
		for _, c := range b.tier.classes {
			if w := b.head(c, true); w != nil {
				b.heads = append(b.heads, w)
			}
		}
	} else if b.taken >= 0 {
		q := b.heads[b.taken].subqueue
		q.Advance()
		b.heads[b.taken] = b.head(q.class, false)
	}
	b.taken = -1
	for i, w := range b.heads {
		if w != nil && (b.taken < 0 || b.rank(w).compare(b.rank(b.heads[b.taken])) < 0) {
			b.taken = i
		}
	}
	if b.taken < 0 {
		return nil
	}
	return b.heads[b.taken]
}

func (b *backfill) rank(w *pending) rank { return b.p.order.rankAt(w.tenant, 0, w.Seq) }

// head returns the first gang of a class that might start or preempt.
func (b *backfill) head(c *class, rewind bool) (first *pending) {
	p, cache := b.p, b.p.e.cache
	limit, accept := cache.longestStart(c), func(w *pending) bool { return cache.mayStart(w) && p.order.remains(w) }
	if p.atFront(c.tier, c.shape) || !p.searched[searchKey{class: c}] && cache.mayPreempt(c) {
		limit, accept = math.MaxInt64, p.order.remains
	}
	if limit < 0 {
		return nil
	}
	for _, q := range c.subqueues {
		if rewind {
			q.Rewind()
		}
		if first != nil && p.order.share(q.tenant, 0) > b.rank(first).share {
			continue
		}
		if w := q.Seek(limit, accept); w != nil && (first == nil || b.rank(w).compare(b.rank(first)) < 0) {
			first = w
		}
	}
	return first
}
