package scheduler

import (
	"math"

	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/preempt"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// backfill iterates over a tier's gangs in fair-share order, once the tier has used all its reservations. It skips
// the gangs that cannot start according to cached upper bounds. Usually it skips all gangs of a shape (a class) at
// once.
type backfill struct {
	p    *order.Pass
	tier *state.Tier
	// nextByClass holds the next gang of each class. It was computed when Pass.Actions was actionsSeen, and is stale
	// once Pass.Actions differs.
	heads   []*state.Pending
	actions int
	// lastIndex is the index in nextByClass of the gang that next returned last, or -1.
	taken int
}

func newBackfill(p *order.Pass, t *state.Tier) *backfill {
	return &backfill{p: p, tier: t, actions: -1}
}

// next returns the next gang, or nil. The iteration restarts after every start or preemption.
func (b *backfill) next() *state.Pending {
	if b.actions != b.p.Actions {
		b.actions = b.p.Actions
		b.heads = b.heads[:0]
		for _, c := range b.tier.Classes {
			if w := b.head(c, true); w != nil {
				b.heads = append(b.heads, w)
			}
		}
	} else if b.taken >= 0 {
		q := b.heads[b.taken].Subqueue
		q.Advance()
		b.heads[b.taken] = b.head(q.Class, false)
	}
	b.taken = -1
	for i, w := range b.heads {
		if w != nil && (b.taken < 0 || b.rank(w).Compare(b.rank(b.heads[b.taken])) < 0) {
			b.taken = i
		}
	}
	if b.taken < 0 {
		return nil
	}
	return b.heads[b.taken]
}

func (b *backfill) rank(w *state.Pending) order.Rank { return b.p.Order.RankAt(w.Tenant, 0, w.Seq) }

// nextInClass returns the first gang of a class that might start or preempt, or nil. If rewind is set, the search
// starts over at the class's first gang.
func (b *backfill) head(c *state.Class, rewind bool) (first *state.Pending) {
	p := b.p
	e := b.p.Engine
	limit := preempt.LongestStart(e, c)
	accept := func(w *state.Pending) bool { return preempt.MayBackfill(e, w) && p.Order.Remains(w) }
	if p.AtFront(c.Tier, c.Shape) || !p.Searched[order.SearchKey{Class: c}] && preempt.ClassMayPreempt(e, c) {
		limit = math.MaxInt64
		accept = p.Order.Remains
	}
	if limit < 0 {
		return nil
	}
	for _, q := range c.Subqueues {
		if rewind {
			q.Rewind()
		}
		if first != nil && p.Order.Share(q.Tenant, 0) > b.rank(first).Share {
			continue
		}
		if w := q.Seek(limit, accept); w != nil && (first == nil || b.rank(w).Compare(b.rank(first)) < 0) {
			first = w
		}
	}
	return first
}
