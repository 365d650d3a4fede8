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
	pass *order.Pass
	tier *state.Tier
	// nextByClass holds the next gang of each class. It was computed when Pass.Actions was actionsSeen, and is stale
	// once Pass.Actions differs.
	nextByClass []*state.Pending
	actionsSeen int
	// lastIndex is the index in nextByClass of the gang that next returned last, or -1.
	lastIndex int
}

func newBackfill(p *order.Pass, t *state.Tier) *backfill {
	return &backfill{pass: p, tier: t, actionsSeen: -1}
}

// next returns the next gang, or nil. The iteration restarts after every start or preemption.
func (b *backfill) next() *state.Pending {
	if b.actionsSeen != b.pass.Actions {
		b.actionsSeen = b.pass.Actions
		b.nextByClass = b.nextByClass[:0]
		for _, c := range b.tier.ShapeClasses {
			if pending := b.nextInClass(c, true); pending != nil {
				b.nextByClass = append(b.nextByClass, pending)
			}
		}
	} else if b.lastIndex >= 0 {
		q := b.nextByClass[b.lastIndex].Subqueue
		q.Advance()
		b.nextByClass[b.lastIndex] = b.nextInClass(q.Class, false)
	}
	b.lastIndex = -1
	for i, pending := range b.nextByClass {
		if pending != nil && (b.lastIndex < 0 || b.sortKey(pending).Compare(b.sortKey(b.nextByClass[b.lastIndex])) < 0) {
			b.lastIndex = i
		}
	}
	if b.lastIndex < 0 {
		return nil
	}
	return b.nextByClass[b.lastIndex]
}

func (b *backfill) sortKey(pending *state.Pending) order.SortKey {
	return order.TenantSortKey(b.pass.Engine, pending.Tenant, 0, pending.Seq)
}

// nextInClass returns the first gang of a class that might start or preempt, or nil. If rewind is set, the search
// starts over at the class's first gang.
func (b *backfill) nextInClass(c *state.ShapeClass, rewind bool) (first *state.Pending) {
	p := b.pass
	e := b.pass.Engine
	limit := preempt.LongestBackfill(e, c)
	accept := func(pending *state.Pending) bool { return preempt.MayBackfill(e, pending) && p.Order.Remains(pending) }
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
		if first != nil && p.Order.Share(q.Tenant, 0) > b.sortKey(first).Share {
			continue
		}
		if pending := q.Seek(limit, accept); pending != nil && (first == nil || b.sortKey(pending).Compare(b.sortKey(first)) < 0) {
			first = pending
		}
	}
	return first
}
