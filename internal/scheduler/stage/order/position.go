package order

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// StickyAfter is how long a gang must be its tier's first blocked gang before it keeps that position regardless of fair share.
const StickyAfter = 5 * time.Minute

// stickyHead returns the gang that keeps its position at the head of the tier, or nil. If that gang's tenant has
// older gangs, it returns those first.
func (o *Ordering) stickyHead(t *state.Tier) *state.Pending {
	head := t.StickyHead
	if !head.Queued() || head.TakenBy == o.ID || inDebt(head) || o.Engine.Config.Policy.Arrival {
		return nil
	}
	at, _ := t.FindLine(head.Tenant.Name)
	return o.firstIn(t.TenantLines[at], func(pending *state.Pending) bool { return pending.Seq <= head.Seq })
}

// inDebt reports whether the gang's tenant has used more than its share. The gang then cannot keep its position,
// because wide gangs would otherwise alternate regardless of their weights. Waiting repays the debt.
func inDebt(pending *state.Pending) bool { return pending.Tenant.Bias() > 0 }

// UpdateHeads finds each tier's first blocked gang after a decision. It ignores deadlines, so that urgent gangs
// cannot starve the others.
func UpdateHeads(e *state.Engine) {
	o := newOrdering(e, func(pending *state.Pending) bool { return !pending.Spec.Warmup && admit.Blocked(e, pending) })
	for _, t := range e.Tiers {
		t.Head = o.stickyHead(t)
		if t.Head == nil {
			t.Head = o.First(t)
		}
	}
}

// AccrueWaitTime adds the time since the last decision to each tier's credit and blocked time, and to its head's time
// as head. It makes a head sticky once that time reaches StickyAfter.
func AccrueWaitTime(e *state.Engine, elapsed time.Duration) {
	for _, t := range e.Tiers {
		entitlement.Of(e).AccrueCredit(t, max(0, elapsed))
		pending := t.Head
		if !pending.Queued() {
			t.BlockedFor = 0
			continue
		}
		t.BlockedFor += max(0, elapsed)
		pending.TimeAsHead += max(0, elapsed)
		if pending.TimeAsHead >= StickyAfter && !(t.StickyHead.Queued() && admit.Blocked(e, t.StickyHead) && !inDebt(t.StickyHead)) {
			t.StickyHead = pending
		}
	}
}

// LenderBefore returns a gang that has lent its GPUs to another tenant and must be evaluated before the pending gang.
// That applies only if the pending gang would never give the GPUs back. It returns nil if there is no such lender.
func (o *Ordering) LenderBefore(pending *state.Pending) (first *state.Pending) {
	if len(o.Engine.Queue.Displaced) == 0 || protect.MayTakeTurn(o.Engine, pending) {
		return nil
	}
	for _, lender := range o.Engine.Queue.Displaced {
		if lender != pending && lender.Displaced.Lent != nil && lender.Tier == pending.Tier && o.Remains(lender) && (first == nil || state.BySeq(lender, first) < 0) {
			first = lender
		}
	}
	return first
}
