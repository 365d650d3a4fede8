package explain

import (
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// maxRivals limits the pending gangs that a Newcomer lists.
const maxRivals = 256

// Newcomer describes the queue and the cluster as a gang would find them if it were submitted. It shares no memory
// with the engine.
type Newcomer struct {
	Position int
	// GPUs is the size at which the gang would run. If it is 0, the gang cannot start, and Code is the reason.
	GPUs int
	Code client.WaitCode
	// Models lists the GPU models that the gang may use, and Free counts their free GPUs.
	Models []string
	Free   int
	// Quota is the tighter max_gpus of the gang's tenant and organization, or 0. QuotaOf is the account that has it.
	Quota   int
	QuotaOf AccountName
	// Load is the startup time on a cold lane. Warm is set if enough lanes have the gang's model, and IdleWarm if
	// enough of them are free.
	Load           time.Duration
	Warm, IdleWarm bool
	// Rivals lists the gangs that would start first, up to maxRivals. Backlog is the GPU time of the further gangs
	// that would start first. QuotaBacklog is the part of Backlog that counts against the newcomer's quota. Both are
	// in GPU-seconds.
	Rivals                []Rival
	Backlog, QuotaBacklog float64
}

// AccountName identifies a tenant or an organization.
type AccountName struct {
	Name         string
	Organization bool
}

func nameOf(a, tenant *fairshare.Account) AccountName { return AccountName{a.Name, a != tenant} }

// Rival is a pending gang that precedes a Newcomer.
type Rival struct {
	GPUs        int
	Run         time.Duration
	SharesQuota bool
}

// Occupant is a run, as seen by the pending gangs of one tier.
type Occupant struct {
	GPUs  int
	Model string
	// Until is when the run ends or can be preempted.
	Until       time.Time
	Tenant, Top AccountName
}

// Occupants returns the runs, sorted by the time at which a tier can have their GPUs.
func (ex *Explainer) Occupants(tier string) []Occupant {
	t := ex.e.Tier(tier)
	out := make([]Occupant, len(ex.e.Runs.ByEnd))
	for i, r := range ex.e.Runs.ByEnd {
		out[i] = Occupant{r.HeldGPUs(), r.GPU, r.End, nameOf(r.Tenant, r.Tenant), nameOf(r.Tenant.Top(), r.Tenant)}
		if t == nil || !t.Outranks(r) || entitlement.Of(ex.e).IsEntitled(r) || r.Spec.Pinned || r.Stop != nil {
			continue
		}
		at := state.Later(ex.now, ex.e.TimeAt(protect.ProtectedUntil(r, t, false)))
		at = at.Add(protect.HaltFor(r, t, false, at, ex.e.Config.Policy).Duration())
		if at.Before(r.End) {
			out[i].Until = at
		}
	}
	slices.SortFunc(out, func(a, b Occupant) int { return a.Until.Compare(b.Until) })
	return out
}

// Newcomer describes a gang that is not pending. It takes time proportional to the number of tenants, and changes nothing.
func (ex *Explainer) Newcomer(g contract.Gang) Newcomer {
	e := ex.e
	t := ex.e.Tier(g.Spec.Tier)
	n := Newcomer{Position: ex.PositionFor(g), Code: client.WaitConstraint}
	g.Accepted = true
	g.Within = slices.DeleteFunc(slices.Clone(g.Within), func(name string) bool { return !e.Cluster.HasSubset(name) })
	s, err := e.Shapes.Of(g)
	if t == nil || err != nil || s.Unresolved() {
		return n
	}
	tenant := e.Ledger.Accounts()[g.Spec.Tenant]
	quota := tightestQuota(tenant)
	if quota != nil {
		n.Quota = quota.MaxGPUs
		n.QuotaOf = nameOf(quota, tenant)
	}
	for i := range s.Sizes {
		switch size := &s.Sizes[i]; {
		case !e.Placer.CouldRun(size.Request):
		case quota != nil && size.GPUs() > quota.MaxGPUs:
			n.Code = client.WaitQuota
		default:
			n.GPUs = size.GPUs()
			n.Code = ""
			ex.addLanes(&n, s, size)
			ex.addRivals(&n, t, g, quota)
			return n
		}
	}
	return n
}

// tightestQuota returns the capped account with the fewest GPUs left, or nil. The tenant may be nil.
func tightestQuota(tenant *fairshare.Account) (tightest *fairshare.Account) {
	for a := tenant; a != nil; a = a.Parent() {
		if a.MaxGPUs > 0 && (tightest == nil || a.MaxGPUs-a.Running < tightest.MaxGPUs-tightest.Running) {
			tightest = a
		}
	}
	return tightest
}

func (ex *Explainer) addLanes(n *Newcomer, s *shape.Shape, size *placement.Size) {
	c := ex.e.Cluster
	n.Models = slices.Clone(ex.e.Placer.ModelsFor(size.Request))
	for _, model := range n.Models {
		n.Free += c.Root().GPUs(cluster.Free, model)
	}
	n.Load = s.Load
	n.Warm = c.PoolSize(s.Pool(size)) >= size.Members
	n.IdleWarm = n.Warm && c.HasFreeLanes(cluster.Lanes{Pool: s.Pool(size)}, size.Members)
}

// PositionFor returns the queue position that a gang would have if it were submitted.
func (ex *Explainer) PositionFor(g contract.Gang) int {
	position := 1
	for _, t := range ex.e.Tiers {
		if t.Name != g.Spec.Tier {
			position += t.QueuedGangs
			continue
		}
		for _, l := range t.TenantLines {
			switch order := ex.compareShares(l.Tenant, g.Spec.Tenant); {
			case order < 0:
				position += len(l.All())
			case order == 0:
				position += len(ex.aheadIn(l, g))
			}
		}
		break
	}
	return position
}

// aheadIn lists one tenant's gangs that precede g. These are the older gangs or, if the deadline of g is near, the
// more urgent ones.
func (ex *Explainer) aheadIn(l *state.TenantLine, g contract.Gang) []*state.Pending {
	older := l.All()[:sort.Search(len(l.All()), func(i int) bool { return l.All()[i].Seq >= g.Seq })]
	latest := contract.DeadlineOf(g.Spec).Add(g.Done - g.Spec.Estimate)
	if ex.e.Config.Policy.Arrival || latest.Before(ex.now) || latest.Sub(ex.now) > order.UrgentWithin {
		return older
	}
	var urgent []*state.Pending
	for _, s := range l.Deadlines.From(ex.now) {
		switch {
		case s.At > latest.UnixNano():
			return urgent
		case len(urgent) == order.MaxUrgent: // With so many urgent gangs, a deadline gives little advantage.
			return older
		case s.Gang.ID != g.ID && !slices.Contains(urgent, s.Gang):
			urgent = append(urgent, s.Gang)
		}
	}
	return urgent
}

// compareShares compares an account and a tenant by fair share. The tenant may have no account yet.
func (ex *Explainer) compareShares(a *fairshare.Account, tenant string) int {
	other := order.SortKey{}
	if b := ex.e.Ledger.Accounts()[tenant]; b != nil {
		other = order.TenantSortKey(ex.e, b, 0, 0)
	}
	return order.TenantSortKey(ex.e, a, 0, 0).Compare(other)
}

// addRivals adds the gangs that would start before g, including all gangs of higher tiers. Within g's tier each start
// changes the shares, so tenants are assumed to alternate.
func (ex *Explainer) addRivals(n *Newcomer, ownTier *state.Tier, g contract.Gang, quota *fairshare.Account) {
	var ownAhead []*state.Pending
	if at, found := ownTier.FindLine(g.Spec.Tenant); found {
		ownAhead = ex.aheadIn(ownTier.TenantLines[at], g)
	}
	for _, t := range ex.e.Tiers[:slices.Index(ex.e.Tiers, ownTier)+1] {
		for _, l := range t.TenantLines {
			ahead := l.All()
			switch {
			case t != ownTier || ex.e.Config.Policy.Arrival:
			case l.Tenant.Name == g.Spec.Tenant:
				ahead = ownAhead
			default:
				first := ex.compareShares(l.Tenant, g.Spec.Tenant) <= 0
				ahead = ahead[:min(len(ahead), len(ownAhead)+btoi(first))]
			}
			ex.addLine(n, ahead, l.Tenant == quota || l.Tenant.Top() == quota)
		}
	}
}

// addLine appends gangs to Rivals until it is full. It estimates the backlog of the remaining gangs from the first of them.
func (ex *Explainer) addLine(n *Newcomer, gangs []*state.Pending, sharesQuota bool) {
	for i, pending := range gangs[:min(len(gangs), maxRivals+1)] {
		competes := slices.ContainsFunc(n.Models, func(model string) bool { return gpumodel.Matches(pending.Spec.GPU, model) })
		if pending.Held || pending.Spec.Warmup || !competes || !sharesQuota && admit.OverQuota(pending) || ex.e.Unrunnable(pending.Shape) {
			continue
		}
		rival := Rival{pending.Sizes[0].GPUs(), pending.Estimate - pending.Done, sharesQuota}
		if len(n.Rivals) < maxRivals && i < maxRivals {
			n.Rivals = append(n.Rivals, rival)
			continue
		}
		work := float64(len(gangs)-i) * float64(rival.GPUs) * rival.Run.Seconds()
		n.Backlog += work
		n.QuotaBacklog += work * float64(btoi(sharesQuota))
		return
	}
}
