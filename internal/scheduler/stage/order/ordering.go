package order

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Ordering is an iterator over the queue. It yields each pending gang at most once, in the order in which gangs may
// start. It computes the next gang on demand, because every start changes a tenant's share.
type Ordering struct {
	entitlement.Rules
	ID      uint64
	include func(*state.Pending) bool
	// urgent caches the results of urgentIn until the queue changes.
	urgent map[*state.Tier][]*state.Pending
}

// newOrdering orders the gangs that include accepts.
func newOrdering(e *state.Engine, include func(*state.Pending) bool) *Ordering {
	e.Queue.LastOrderingID++
	return &Ordering{Rules: entitlement.Of(e), ID: e.Queue.LastOrderingID, include: include}
}

// NewRunnableOrdering returns an ordering of the runnable gangs.
func NewRunnableOrdering(e *state.Engine) *Ordering {
	return newOrdering(e, func(pending *state.Pending) bool { return admit.Runnable(e, pending) })
}

// Remains reports whether the ordering may still yield a gang.
func (o *Ordering) Remains(pending *state.Pending) bool {
	return pending.TakenBy != o.ID && pending.Queued() && (pending.Subqueue.SkippedBy != o.ID || pending.MinRunTime < pending.Subqueue.MinSkippedRunTime) && o.include(pending)
}

// Take marks a gang, which may be nil, as yielded.
func (o *Ordering) Take(pending *state.Pending) *state.Pending {
	if pending != nil {
		pending.TakenBy = o.ID
	}
	return pending
}

// Share returns the usage per unit of weight of a tenant's organization, or of the tenant if it has none. It leaves
// excludedGPUs of the running GPUs out of the usage.
func (o *Ordering) Share(t *fairshare.Account, excludedGPUs int) float64 {
	if o.Engine.Config.Policy.Arrival {
		return 0
	}
	return t.Top().Usage(excludedGPUs)
}

// SortKey determines a gang's position within its tier. Keys are compared by the organization's usage (Share), then
// by the tenant's usage within the organization, and then by arrival.
type SortKey struct {
	Share, tenantLead float64
	seq               uint64
}

// Compare returns a negative number if a goes before b.
func (a SortKey) Compare(b SortKey) int {
	switch {
	case a.Share != b.Share:
		return cmp.Compare(a.Share, b.Share)
	case a.tenantLead != b.tenantLead:
		return cmp.Compare(a.tenantLead, b.tenantLead)
	}
	return cmp.Compare(a.seq, b.seq)
}

// TenantSortKey returns the sort key of a tenant's gang with the arrival number seq. It leaves excludedGPUs of the
// running GPUs out of the usage.
func TenantSortKey(e *state.Engine, t *fairshare.Account, excludedGPUs int, seq uint64) SortKey {
	if e.Config.Policy.Arrival {
		return SortKey{seq: seq}
	}
	return SortKey{t.Top().Usage(excludedGPUs), t.Lead(), seq}
}

// SortKeyOf returns a gang's sort key. The usage leaves out the runs of the gang's organization that backfilled past
// it, so that they do not cost the gang its position.
func (o *Ordering) SortKeyOf(pending *state.Pending) SortKey {
	return TenantSortKey(o.Engine, pending.Tenant, pending.OvertakenByGPUs, pending.Seq)
}

// firstIn returns the first remaining gang of a line. If want is not nil, it returns the first one that want accepts,
// within MaxLookahead gangs.
func (o *Ordering) firstIn(l *state.TenantLine, want func(*state.Pending) bool) *state.Pending {
	if l.CursorOwner != o.ID {
		l.CursorOwner = o.ID
		l.Rewind()
	}
	if first := l.Seek(math.MaxInt64, o.Remains); want == nil {
		return first
	}
	for _, pending := range l.Rest()[:min(len(l.Rest()), contract.MaxLookahead)] {
		if want(pending) && o.Remains(pending) {
			return pending
		}
	}
	return nil
}

// firstAmong calls pick for each tenant's gangs in a tier, and returns the picked gang with the lowest sort key.
func (o *Ordering) firstAmong(t *state.Tier, pick func(*state.TenantLine) *state.Pending) (first *state.Pending) {
	var best SortKey
	for _, l := range t.TenantLines {
		if first != nil && o.Share(l.Tenant, l.Tenant.Top().Backfilled) > best.Share {
			continue
		}
		if pending := pick(l); pending != nil && (first == nil || o.SortKeyOf(pending).Compare(best) < 0) {
			first = pending
			best = o.SortKeyOf(pending)
		}
	}
	return first
}

// First returns a tier's first remaining gang by fair share.
func (o *Ordering) First(t *state.Tier) *state.Pending {
	return o.firstAmong(t, func(l *state.TenantLine) *state.Pending { return o.firstIn(l, nil) })
}

// StickyOrUrgent returns a gang that precedes the fair-share order of its tier, or nil. That is the tier's sticky
// head, or else a gang that is about to miss its deadline or target_wait.
func (o *Ordering) StickyOrUrgent(t *state.Tier) *state.Pending {
	if pending := o.stickyHead(t); pending != nil {
		return pending
	}
	return o.nextUrgent(t)
}

// all returns every remaining gang, in the order that applies as long as no gang starts.
func (o *Ordering) all() (out []*state.Pending) {
	for _, pending := range slices.SortedFunc(slices.Values(o.Engine.Queue.OrgHeads), ByOrgHeadSince) {
		if pending.Queued() && o.Remains(pending) {
			out = append(out, o.Take(pending))
		}
	}
	for _, t := range o.Engine.Tiers {
		for pending := o.FirstGuaranteed(t); pending != nil; pending = o.FirstGuaranteed(t) {
			out = append(out, o.Take(pending))
		}
	}
	for _, t := range o.Engine.Tiers {
		if pending, _ := o.FirstEntitled(t); pending != nil {
			out = append(out, o.Take(pending))
		}
	}
	for _, t := range o.Engine.Tiers {
		for pending := o.StickyOrUrgent(t); pending != nil; pending = o.StickyOrUrgent(t) {
			out = append(out, o.Take(pending))
		}
		for range contract.ReservationsPerTier {
			if pending := cmp.Or(o.StickyOrUrgent(t), o.First(t)); pending != nil {
				out = append(out, o.Take(pending))
			}
		}
		out = o.appendRest(out, t)
	}
	return out
}

// appendRest appends a tier's remaining gangs by their tenants' shares, then by arrival.
func (o *Ordering) appendRest(out []*state.Pending, t *state.Tier) []*state.Pending {
	byShare := func(a, b *state.TenantLine) int {
		return TenantSortKey(o.Engine, a.Tenant, 0, 0).Compare(TenantSortKey(o.Engine, b.Tenant, 0, 0))
	}
	lines := slices.SortedFunc(slices.Values(t.TenantLines), byShare)
	tied := len(out) // the index in out of the first gang whose tenant has the current share
	for i, l := range lines {
		for _, pending := range l.All() {
			if o.Remains(pending) {
				out = append(out, pending)
			}
		}
		if i+1 == len(lines) || byShare(lines[i+1], l) != 0 {
			slices.SortFunc(out[tied:], state.BySeq)
			tied = len(out)
		}
	}
	return out
}

var queueOrderMemo = state.NewMemo[[]*state.Pending](state.UntilEvent)

// QueueOrder lists the pending gangs in order, and sets their positions.
func QueueOrder(e *state.Engine) []*state.Pending {
	gangs, stale := queueOrderMemo.Of(e)
	if stale {
		*gangs = newOrdering(e, func(*state.Pending) bool { return true }).all()
		for i, pending := range *gangs {
			pending.Wait.Position = i + 1
		}
	}
	return *gangs
}

// ExplainFairShare describes the wait code fair_share.
func ExplainFairShare(pending *state.Pending) string {
	if org := pending.Tenant.Parent(); org != nil {
		return fmt.Sprintf("the free GPUs went to an organization or tenant with lower fair-share usage (organization %s has %.1f GPUs per unit of weight, and this tenant %.1f)",
			org.Name, org.Usage(0), pending.Tenant.Usage(0))
	}
	return fmt.Sprintf("the free GPUs went to a tenant with lower fair-share usage (this tenant's is %.1f GPUs per unit of weight)", pending.Tenant.Usage(0))
}
