package reserve

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// canLend reports whether the holder of a reservation could take its GPUs back from a borrower in borrowerTier. It
// can take them from a higher tier only within a guarantee, and only if the borrower can save a checkpoint.
func canLend(e *state.Engine, holder *state.Pending, borrowerTier *state.Tier, saves bool) bool {
	if holder == nil {
		return false
	}
	return holder.Tier.Priority >= borrowerTier.Priority || saves && entitlement.Of(e).WithinGuarantee(holder, contract.FewestGPUs(holder.Spec))
}

// MayBorrow reports whether a gang may start on GPUs that are reserved before it would end.
func MayBorrow(c *place.Chooser) bool {
	pending := c.Gang
	return protect.CanBeReclaimed(&c.Engine.Config, pending) && c.Phase == state.ByShare && !c.Order.WithinGuarantee(pending, contract.FewestGPUs(pending.Spec))
}

// LoanFor returns the loan under which a gang would start on a placement, given the pass's current reservations.
func LoanFor(p *order.Pass, pending *state.Pending, placed *placement.Result, phase state.Phase) state.Loan {
	e := p.Engine
	if pending.Spec.Pinned || !e.Config.Reclaims() {
		return state.Loan{}
	}
	end := e.TimeAt(placed.End)
	saves := protect.CanBeReclaimed(&e.Config, pending)
	mayTry := pending.Spec.LearnedEstimate && pending.MayTry()
	if l := backfillLoan(e, pending, placed); l.Lender != "" {
		return withoutGuess(e, pending, l, l.Until, mayTry)
	}
	if lender := uploadingBefore(p, pending, placed); lender != nil {
		l := state.Loan{Lender: lender.ID, Passed: []gang.ID{lender.ID}, Due: end.Add(contract.MaxWait), Backfill: true}
		return withoutGuess(e, pending, l, e.Now, mayTry)
	}
	if h := admit.BorrowedQuotaHold(pending, placed.Size.GPUs()); h != nil {
		needed := e.Now.Add(h.Window)
		l := state.Loan{Lender: h.Gang.ID, Due: state.Earlier(end, needed).Add(contract.MaxWait), Backfill: true}
		return withoutGuess(e, pending, l, needed, mayTry)
	}
	if l := sliceTrial(e, pending, placed, phase); l.Lender != "" {
		return l
	}
	if saves || !protect.MayTakeTurn(e, pending) {
		return state.Loan{}
	}
	for _, lender := range e.Queue.Displaced {
		if lender != pending && lender.Tier == pending.Tier && sharesGPUs(lender.Displaced.Lent, placed.Members) && admit.Runnable(e, lender) {
			return TurnFrom(e, lender.ID, pending, end)
		}
	}
	return state.Loan{}
}

// backfillLoan returns the loan from the earliest reservation on a placement, or the zero loan.
func backfillLoan(e *state.Engine, pending *state.Pending, placed *placement.Result) (l state.Loan) {
	var lender *state.Pending
	for _, res := range e.Calendar.All() {
		holder := e.Queue.Holder(res)
		if !res.Overlaps(placed.Members) || !canLend(e, holder, pending.Tier, protect.CanBeReclaimed(&e.Config, pending)) {
			continue
		}
		if holder.Tier.Priority >= pending.Tier.Priority {
			l.Passed = append(l.Passed, holder.ID)
		}
		if lender == nil || res.Start < lender.Reservation.Start {
			lender = holder
		}
	}
	if lender == nil {
		return l
	}
	l.Lender = lender.ID
	l.Backfill = true
	l.Until = state.StartOf(lender.Reservation, e.Now)
	due := state.Earlier(e.TimeAt(placed.End), l.Until)
	// A lender in a lower tier always waits for the borrower's minimum run and its save.
	if lender.Tier.Priority < pending.Tier.Priority {
		due = state.Later(due, e.Now.Add(protect.MinRunOf(&e.Config, pending)))
	}
	l.Due = due.Add(contract.MaxWait)
	return l
}

// uploadingBefore returns an earlier gang that waits only for its checkpoint upload, if the placement uses the nodes
// that have that checkpoint. It returns nil otherwise. Such a gang has no reservation, so only a loan preserves its
// position.
func uploadingBefore(p *order.Pass, pending *state.Pending, placed *placement.Result) *state.Pending {
	for _, lender := range p.Engine.Queue.Uploading {
		atHome := func(m gang.Member) bool { return slices.Contains(lender.Home, m.Node) }
		if lender.Tier == pending.Tier && !lender.Held && p.Order.SortKeyOf(lender).Compare(p.Order.SortKeyOf(pending)) < 0 && slices.ContainsFunc(placed.Members, atHome) {
			return lender
		}
	}
	return nil
}

// TurnFrom returns the loan of a gang that takes a turn from lender, and is expected to finish at end.
func TurnFrom(e *state.Engine, lender gang.ID, pending *state.Pending, end time.Time) state.Loan {
	l := state.Loan{Lender: lender, Due: end.Add(contract.MaxWait)}
	return withoutGuess(e, pending, l, e.Now, pending.MayTry())
}

func sharesGPUs(a, b gang.Placement) bool {
	for _, m := range a {
		for _, o := range b {
			if m.Node == o.Node && cluster.MaskOf(m.GPUs)&cluster.MaskOf(o.GPUs) != 0 {
				return true
			}
		}
	}
	return false
}

// PutOnLoan attaches a loan to a new run. It does nothing for the zero loan.
func PutOnLoan(e *state.Engine, r *state.Run, l state.Loan) {
	if l.Lender == "" {
		return
	}
	r.Loan = l
	if !l.Until.IsZero() {
		r.Loan.Until = state.Later(l.Until, protect.YieldsAt(r, &e.Config, e.Now))
	}
	e.Runs.Reestimate(r, e.Now)
}

// Borrow replaces a long wait with a start on reserved GPUs.
func Borrow(c *place.Chooser) {
	if c.Best == nil || c.Best.Action != place.Wait || c.Best.Delay <= c.Engine.Config.LongWait() {
		return
	}
	if o := LoanOption(c); o != nil {
		c.Best = o
	}
}

// LoanOption returns a start on borrowed GPUs, or nil. The gang must be able to save, and the reservations of those
// GPUs must begin after its minimum run.
func LoanOption(c *place.Chooser) *place.Option {
	pending := c.Gang
	e := c.Engine
	if !MayBorrow(c) || !e.Shapes.FitsFree(c.Sizes) || admit.OverQuota(pending) {
		return nil
	}
	until := e.Now.Add(protect.MinHoldTime(&e.Config, pending)).UnixNano()
	for _, size := range c.Sizes {
		if !e.Shapes.Fits(&size) {
			continue
		}
		mark := e.Cluster.Mark()
		c.Evictions.HideForbidden(&size)
		e.Calendar.HideReservedWhere(func(r *reservation.Reservation) bool {
			return r.Start < until || !canLend(e, e.Queue.Holder(r), pending.Tier, true)
		})
		e.Calendar.HideWindows(c.Access, e.SpanUntil(e.Shapes.LatestEnd(c.Timing, &size, 0)))
		placed := e.Placer.Place(c.Timing, size)
		e.Cluster.Rollback(mark)
		if placed != nil {
			return &place.Option{Action: place.StartNow, Target: placed}
		}
	}
	return nil
}

// QuickestToYield returns the gang of a subqueue that needs the shortest loan, or nil.
func QuickestToYield(p *order.Pass, q *state.Subqueue) (quickest *state.Pending) {
	e := p.Engine
	for _, pending := range q.All()[:min(len(q.All()), contract.MaxLookahead)] {
		waited := e.Now.Sub(pending.Submitted) >= e.Config.LongWait() || !pending.Shape.LoadMatters
		if p.BlockedAtFront(pending) || !waited || !protect.CanBeReclaimed(&e.Config, pending) || !admit.WaitsForGPUs(e, pending) || admit.OverQuota(pending) {
			continue
		}
		if quickest == nil || protect.MinRun(&e.Config, protect.PendingRestartCost(pending)) < protect.MinRun(&e.Config, protect.PendingRestartCost(quickest)) {
			quickest = pending
		}
	}
	return quickest
}
