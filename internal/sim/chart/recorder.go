package chart

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/sim"
)

// Recorder receives a simulation's records, and aggregates the data for the charts in bounded memory.
type Recorder struct {
	scenario   *config.Scenario
	timeline   *timeline
	at         time.Duration
	gangs      map[gang.ID]*trackedGang
	capacity   *gauge
	tiers      []*group // the tiers that have gangs, by priority
	tenants    []*group // the tenants with the most work, largest first, then groups for all others
	warmups    *group
	nodeGroups *nodeGroups
	lost       map[scheduler.Cause]*counter // GPU-seconds
	summary    *sim.Summary
}

// trackedGang is a gang's state according to the records.
type trackedGang struct {
	tier, tenant *group
	gpus         float64 // GPUs
	pending      bool
	placement    gang.Placement
}

// group holds the allocation and demand of a tier or a tenant over time.
type group struct {
	name    string
	class   string // a tier's CSS class, which is the same in every simulation with these tiers
	tenant  scheduler.Tenant
	held    *gauge // GPUs
	wanted  *gauge // GPUs that pending gangs request
	waiting *gauge // gangs
}

// maxTenants limits the tenants that are drawn individually.
const maxTenants = 7

// NewRecorder returns a recorder for one simulation of the scenario.
func NewRecorder(s *config.Scenario) *Recorder {
	r := &Recorder{
		scenario: s, timeline: newTimeline(), gangs: make(map[gang.ID]*trackedGang, len(s.Gangs)), lost: make(map[scheduler.Cause]*counter),
	}
	r.capacity = newGauge(r.timeline)
	r.warmups = r.group(gang.WarmupTenant)
	r.nodeGroups = newNodeGroups(s, r.timeline)
	tiers := make(map[string]*group)
	tenants := r.groupTenants()
	for _, g := range s.Gangs {
		if tiers[g.Spec.Tier] == nil {
			tiers[g.Spec.Tier] = r.group(g.Spec.Tier)
		}
		r.gangs[g.ID] = &trackedGang{tier: tiers[g.Spec.Tier], tenant: tenants[g.Spec.Tenant], gpus: float64(g.Spec.GPUs)}
	}
	ordered := config.BuiltInTiers() // these always get the first colors
	for _, t := range s.Rules.Tiers {
		at := slices.IndexFunc(ordered, func(o scheduler.Tier) bool { return o.Name == t.Name })
		if at < 0 {
			at = len(ordered)
			ordered = append(ordered, t)
		}
		if g := tiers[t.Name]; g != nil {
			g.class = series(at)
			r.tiers = append(r.tiers, g)
		}
	}
	return r
}

func (r *Recorder) group(name string) *group {
	return &group{name: name, held: newGauge(r.timeline), wanted: newGauge(r.timeline), waiting: newGauge(r.timeline)}
}

// groupTenants finds the group of each tenant.
func (r *Recorder) groupTenants() map[string]*group {
	work := make(map[string]float64)
	for _, g := range r.scenario.Gangs {
		work[g.Spec.Tenant] += float64(g.Spec.GPUs) * g.Duration.Seconds()
	}
	declared := make(map[string]scheduler.Tenant)
	for _, t := range r.scenario.Rules.Tenants {
		declared[t.Name] = t
	}
	names := slices.SortedFunc(maps.Keys(work), func(a, b string) int { return cmp.Or(cmp.Compare(work[b], work[a]), cmp.Compare(a, b)) })
	byTenant := make(map[string]*group)
	others := make(map[string]*group) // by organization
	for i, name := range names {
		t := declared[name]
		t.Weight = cmp.Or(t.Weight, 1)
		if i < maxTenants || len(names) == maxTenants+1 {
			g := r.group(name)
			g.tenant = t
			r.tenants = append(r.tenants, g)
			byTenant[name] = g
			continue
		}
		g := others[t.Organization]
		if g == nil {
			g = r.group("all others")
			if t.Organization != "" {
				g.name = "others in " + t.Organization
				g.tenant.Organization = t.Organization
			}
			r.tenants = append(r.tenants, g)
			others[t.Organization] = g
		}
		g.tenant.Weight += t.Weight
		byTenant[name] = g
	}
	return byTenant
}

// Capacity records a node's number of usable GPUs from a time on. It fits sim.Options.Capacity.
func (r *Recorder) Capacity(at time.Duration, node string, gpus int) {
	r.at = at
	r.capacity.add(at, r.nodeGroups.capacity(at, node, float64(gpus)))
}

// Observe adds the next record. It always returns nil, and has an error result only to fit sim.Run's callback.
func (r *Recorder) Observe(rec sim.Record) error {
	r.at = rec.At
	g := r.gangs[rec.Gang]
	switch f := rec.Fact.(type) {
	case sim.Submitted:
		r.setPending(g, true)
	case sim.WarmupSubmitted: // drawn in its tier, and under no tenant
		tier := r.tiers[slices.IndexFunc(r.tiers, func(t *group) bool { return t.name == f.Tier })]
		r.gangs[rec.Gang] = &trackedGang{tier: tier, tenant: r.warmups}
	case sim.Rejected:
		r.setPending(g, false)
	case sim.Started:
		r.setPending(g, false)
		g.placement = gang.Placement(f.Members)
		r.hold(g, +1)
	case sim.Stopped:
		r.hold(g, -1)
		g.placement = nil
		r.setPending(g, true) // if the gang has finished, the Finished record follows immediately
		if f.Lost > 0 {
			if r.lost[f.Cause] == nil {
				r.lost[f.Cause] = newCounter(r.timeline)
			}
			r.lost[f.Cause].add(r.at, float64(f.Lost))
		}
	case sim.Finished:
		r.setPending(g, false)
	case *sim.Summary:
		r.summary = f
	}
	return nil
}

// setPending adds a gang to the queue statistics, or removes it.
func (r *Recorder) setPending(g *trackedGang, pending bool) {
	if g.pending == pending {
		return
	}
	by := 1.0
	if !pending {
		by = -1
	}
	for _, of := range []*group{g.tier, g.tenant} {
		of.waiting.add(r.at, by)
		of.wanted.add(r.at, by*g.gpus)
	}
	g.pending = pending
}

// hold adds a gang's GPUs to the allocation (sign +1), or removes them (-1).
func (r *Recorder) hold(g *trackedGang, sign float64) {
	gpus := sign * float64(g.placement.GPUs())
	g.tier.held.add(r.at, gpus)
	g.tenant.held.add(r.at, gpus)
	for _, m := range g.placement {
		r.nodeGroups.hold(r.at, m.Node, sign*float64(len(m.GPUs)))
	}
}

// share is a tenant's or organization's allocation and entitlement, by column.
type share struct {
	account        *fairshare.Account
	kind           string
	held, entitled []float64
}

// entitlements divides the capacity as the scheduler does, given every tenant's allocation and demand. It returns the
// largest organizations, and then the tenants.
func (r *Recorder) entitlements() []*share {
	capacity := r.capacity.averages(r.at)
	var settings []scheduler.Tenant
	for _, g := range r.tenants {
		settings = append(settings, g.tenant)
		settings[len(settings)-1].Name = g.name
	}
	ledger := fairshare.NewLedger(r.scenario.Rules.Organizations, settings, 0)
	var organizations, tenants []*share
	var accounts []*fairshare.Account
	var demand [][]float64
	for _, g := range r.tenants {
		s := &share{account: ledger.Account(g.name), kind: "tenant", held: g.held.averages(r.at)}
		tenants = append(tenants, s)
		accounts = append(accounts, s.account)
		demand = append(demand, sum(s.held, g.wanted.averages(r.at)))
		org := s.account.Parent()
		if at := slices.IndexFunc(organizations, func(o *share) bool { return o.account == org }); at >= 0 {
			organizations[at].held = sum(organizations[at].held, s.held)
		} else if org != nil {
			organizations = append(organizations, &share{account: org, kind: "organization", held: s.held})
		}
	}
	out := slices.Concat(organizations[:min(len(organizations), maxTenants+1)], tenants[:min(len(tenants), 2*maxTenants)])
	demands := make([]float64, len(accounts))
	for column := range capacity {
		for i := range demands {
			demands[i] = demand[i][column]
		}
		granted := make(map[*fairshare.Account]float64)
		fairshare.Divide(accounts, demands, capacity[column], granted)
		for _, s := range out {
			s.entitled = append(s.entitled, granted[s.account])
		}
	}
	return out
}

func sum(a, b []float64) []float64 {
	out := make([]float64, len(a))
	for i := range a {
		out[i] = a[i] + b[i]
	}
	return out
}
