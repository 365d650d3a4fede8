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
func holdOn(pending *state.Pending, a *fairshare.Account, gpus int) *state.QuotaHold {
	holds := pending.Tier.QuotaHolds
	h, held := holds.ByAccount[a]
	switch holder := h.Gang; {
	case !held || holder == pending:
	case slices.Contains(holder.Tier.Preempts, pending.Tier.Name) && !pending.Spec.Pinned && holds.Config.Displaces():
	case holder.Tenant != pending.Tenant && holder.FewestGPUs() > a.Guarantee() && a.Covers(gpus):
		// The holder exceeds the guarantee and may wait indefinitely, so it does not block a gang within the guarantee.
	case holder.Tenant == pending.Tenant && holder.Tier == pending.Tier:
		h.Window = h.SameTenantWindow
		return &h
	default:
		return &h
	}
	return nil
}

// BorrowedQuotaHold returns a hold whose reserved quota the gang would use at the given size, or nil.
func BorrowedQuotaHold(pending *state.Pending, gpus int) *state.QuotaHold {
	for a := pending.Tenant; a != nil; a = a.Parent() {
		if h := holdOn(pending, a, gpus); h != nil && a.Excess(gpus+h.Gang.FewestGPUs()) > 0 {
			return h
		}
	}
	return nil
}

// UpdateQuotaHolds recomputes the quota holds, and reports whether any has changed.
func UpdateQuotaHolds(e *state.Engine) (changed bool) {
	if !e.HasQuotas && len(e.QuotaHolds.ByAccount) == 0 {
		return false
	}
	holds := make(map[*fairshare.Account]state.QuotaHold)
	for a, pending := range firstInQuotas(e) {
		if a.Waiting > 1 {
			window := quotaWindow(e, a, pending)
			holds[a] = state.QuotaHold{Gang: pending, Window: window, SameTenantWindow: max(window, pending.Submitted.Add(contract.MaxWait).Sub(e.Now))}
		}
	}
	changed = !maps.Equal(holds, e.QuotaHolds.ByAccount)
	e.QuotaHolds.ByAccount = holds
	return changed
}

// firstInQuotas returns, for each quota, the first gang that waits only for GPUs or for that quota. Gangs are ordered
// by their tenant's guarantee, then by tier, usage and arrival.
func firstInQuotas(e *state.Engine) map[*fairshare.Account]*state.Pending {
	first := make(map[*fairshare.Account]*state.Pending)
	unguaranteed := func(pending *state.Pending) int {
		return btoi(!entitlement.Of(e).Covers(pending.Tenant, pending.Tier, pending.FewestGPUs()))
	}
	precedes := func(a, b *state.Pending) bool {
		return cmp.Or(
			cmp.Compare(unguaranteed(a), unguaranteed(b)),
			cmp.Compare(a.Tier.Index, b.Tier.Index),
			cmp.Compare(a.Tenant.Usage(0), b.Tenant.Usage(0)),
			state.BySeq(a, b),
		) < 0
	}
	for _, t := range e.Tiers {
		for _, l := range t.TenantLines {
			for a := l.Tenant; a != nil; a = a.Parent() {
				if pending := firstInQuota(e, l, a); pending != nil && (first[a] == nil || precedes(pending, first[a])) {
					first[a] = pending
				}
			}
		}
	}
	return first
}

// firstInQuota returns a line's first gang that waits only for GPUs or for an account's quota, or nil.
func firstInQuota(e *state.Engine, l *state.TenantLine, a *fairshare.Account) *state.Pending {
	if a.MaxGPUs == 0 {
		return nil
	}
	for _, pending := range l.All()[:min(len(l.All()), contract.MaxLookahead)] {
		if WaitsForGPUs(e, pending) && pending.FewestGPUs() <= a.MaxGPUs && (a == pending.Tenant || pending.Tenant.Excess(pending.FewestGPUs()) == 0) {
			return pending
		}
	}
	return nil
}

// quotaWindow returns the time until a gang has its GPUs and fits within an account's quota.
func quotaWindow(e *state.Engine, a *fairshare.Account, pending *state.Pending) time.Duration {
	at := e.Now
	excess := a.Excess(pending.FewestGPUs())
	releasesAt := func(r *state.Run) time.Time {
		switch {
		case r.Spec.Pinned || !e.Config.Displaces():
		case pending.Tier.Outranks(r):
			return e.Now
		case r.Loan.Lender == pending.ID:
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
	return state.Later(at, pending.ExpectedStart).Sub(e.Now)
}

// UpdateExpectedStarts records when the first gang that waits for each quota should get its GPUs. It runs only when
// time advances, because quota holds and reservations depend on each other. A gang without a reservation is expected to
// start after the gangs that have one in its tier or a higher one.
func UpdateExpectedStarts(e *state.Engine) {
	if !e.HasQuotas {
		return
	}
	for _, pending := range firstInQuotas(e) {
		pending.ExpectedStart = pending.ReservedStart()
		if pending.Reservation != nil || !pending.Tenant.Allows(pending.FewestGPUs()) && !mayFreeQuota(e, pending) {
			continue
		}
		for _, ahead := range e.Queue.Reserved {
			if ahead.Queued() && ahead.Tier.Index <= pending.Tier.Index {
				pending.ExpectedStart = state.Later(pending.ExpectedStart, ahead.ReservedStart())
			}
		}
	}
}
