package admit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// holdOn returns the hold on an account's quota that a gang of the given size must respect, or nil. See state.QuotaHold.
func holdOn(w *state.Pending, a *fairshare.Account, gpus int) *state.QuotaHold {
	holds := w.Tier.Holds
	h, held := holds.ByAccount[a]
	switch first := h.Gang; {
	case !held || first == w:
	case slices.Contains(first.Tier.Preempts, w.Tier.Name) && !w.Spec.Pinned && holds.Config.Displaces():
	case first.Tenant != w.Tenant && first.FewestGPUs() > a.Guarantee() && a.Covers(gpus): // The holder exceeds the guarantee and may wait indefinitely, so it does not block a gang within the guarantee.
	case first.Tenant == w.Tenant && first.Tier == w.Tier:
		h.Window = h.OwnWindow
		return &h
	default:
		return &h
	}
	return nil
}

// BorrowedQuotaHold returns a hold whose reserved quota the gang would use at the given size, or nil.
func PassedQuotaHold(w *state.Pending, gpus int) *state.QuotaHold {
	for a := w.Tenant; a != nil; a = a.Parent() {
		if h := holdOn(w, a, gpus); h != nil && a.Excess(gpus+h.Gang.FewestGPUs()) > 0 {
			return h
		}
	}
	return nil
}

// UpdateQuotaHolds recomputes the quota holds, and reports whether any has changed.
func HoldQuotas(e *state.Engine) (changed bool) {
	if !e.Capped && len(e.Holds.ByAccount) == 0 {
		return false
	}
	holds := make(map[*fairshare.Account]state.QuotaHold)
	for a, w := range firstInQuotas(e) {
		if a.Waiting > 1 {
			window := quotaWindow(e, a, w)
			holds[a] = state.QuotaHold{Gang: w, Window: window, OwnWindow: max(window, w.Submitted.Add(contract.MaxWait).Sub(e.Now))}
		}
	}
	changed = !maps.Equal(holds, e.Holds.ByAccount)
	e.Holds.ByAccount = holds
	return changed
}

// firstInQuotas returns, for each quota, the first gang that waits only for GPUs or for that quota. Gangs are ordered
// by their tenant's guarantee, then by tier, usage and arrival.
func firstInQuotas(e *state.Engine) map[*fairshare.Account]*state.Pending {
	first := make(map[*fairshare.Account]*state.Pending)
	unguaranteed := func(w *state.Pending) int { return btoi(!entitlement.Of(e).Covers(w.Tenant, w.Tier, w.FewestGPUs())) }
	precedes := func(a, b *state.Pending) bool {
		return cmp.Or(
			cmp.Compare(unguaranteed(a), unguaranteed(b)),
			cmp.Compare(a.Tier.Rank, b.Tier.Rank),
			cmp.Compare(a.Tenant.Usage(0), b.Tenant.Usage(0)),
			state.BySeq(a, b),
		) < 0
	}
	for _, t := range e.Tiers {
		for _, l := range t.Lines {
			for a := l.Tenant; a != nil; a = a.Parent() {
				if w := firstInQuota(e, l, a); w != nil && (first[a] == nil || precedes(w, first[a])) {
					first[a] = w
				}
			}
		}
	}
	return first
}

// firstInQuota returns a line's first gang that waits only for GPUs or for an account's quota, or nil.
func firstInQuota(e *state.Engine, l *state.Line, a *fairshare.Account) *state.Pending {
	if a.MaxGPUs == 0 {
		return nil
	}
	for _, w := range l.All()[:min(len(l.All()), contract.MaxLookahead)] {
		if WaitsForGPUs(e, w) && w.FewestGPUs() <= a.MaxGPUs && (a == w.Tenant || w.Tenant.Excess(w.FewestGPUs()) == 0) {
			return w
		}
	}
	return nil
}

// quotaWindow returns the time until a gang has its GPUs and fits within an account's quota.
func quotaWindow(e *state.Engine, a *fairshare.Account, w *state.Pending) time.Duration {
	at := e.Now
	excess := a.Excess(w.FewestGPUs())
	releasesAt := func(r *state.Run) time.Time {
		switch {
		case r.Spec.Pinned || !e.Config.Displaces():
		case w.Tier.Outranks(r):
			return e.Now
		case r.Loan.Lender == w.ID:
			return state.Earlier(r.End, protect.YieldsAt(r, &e.Config, e.Now))
		}
		return r.End
	}
	if excess > 0 {
		runs := slices.SortedFunc(e.Runs.Of(a), func(x, y *state.Run) int { return releasesAt(x).Compare(releasesAt(y)) })
		for i := 0; i < len(runs) && excess > 0; i++ {
			at = state.Later(at, releasesAt(runs[i]))
			excess -= runs[i].Size.GPUs()
		}
	}
	return state.Later(at, w.ExpectedStart).Sub(e.Now)
}

// UpdateExpectedStarts records when the first gang that waits for each quota should get its GPUs. It runs only when
// time advances, because quota holds and reservations depend on each other. A gang without a reservation is expected
// to start after the gangs that have one.
func UpdateExpectedStarts(e *state.Engine) {
	if !e.Capped {
		return
	}
	for _, w := range firstInQuotas(e) {
		w.ExpectedStart = w.ReservedStart()
		if w.Reservation != nil || !w.Tenant.Allows(w.FewestGPUs()) && !mayFreeQuota(e, w) {
			continue
		}
		for _, ahead := range e.Queue.Reserved {
			if ahead.Queued() && ahead.Tier.Rank <= w.Tier.Rank {
				w.ExpectedStart = state.Later(w.ExpectedStart, ahead.ReservedStart())
			}
		}
	}
}
