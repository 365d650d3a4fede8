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
	scenario *config.Scenario
	timeline *timeline
	// now is the time of the latest record. When the page is drawn, it is the end of the simulation.
	now            time.Duration
	gangs          map[gang.ID]*trackedGang
	capacity       *gauge
	tiers          []*group // tiers lists the tiers that have gangs, highest priority first.
	tenants        []*group // tenants lists the tenants with the most work, largest first, then the groups of all others.
	warmups        *group
	nodeGroups     *nodeGroups
	lostGPUSeconds map[scheduler.Cause]*counter // lostGPUSeconds counts the work that had to be repeated.
	summary        *sim.Summary
}

// trackedGang is a gang's state according to the records.
type trackedGang struct {
	tier, tenant *group
	gpus         float64
	pending      bool
	placement    gang.Placement
}

// group holds the allocation and demand of a tier or a tenant over time.
type group struct {
	name         string
	class        string // class is a tier's CSS class, which is the same in every simulation with these tiers.
	tenant       scheduler.Tenant
	heldGPUs     *gauge
	pendingGPUs  *gauge // pendingGPUs is the number of GPUs that pending gangs request.
	pendingGangs *gauge
}

// maxTenants limits the tenants that are drawn individually.
const maxTenants = 7

// NewRecorder returns a recorder for one simulation of the scenario.
func NewRecorder(s *config.Scenario) *Recorder {
	r := &Recorder{
		scenario: s, timeline: newTimeline(), gangs: make(map[gang.ID]*trackedGang, len(s.Gangs)), lostGPUSeconds: make(map[scheduler.Cause]*counter),
	}
	r.capacity = newGauge(r.timeline)
	r.warmups = r.newGroup(gang.WarmupTenant)
	r.nodeGroups = newNodeGroups(s, r.timeline)
	tiers := make(map[string]*group)
	tenants := r.groupTenants()
	for _, g := range s.Gangs {
		if tiers[g.Spec.Tier] == nil {
			tiers[g.Spec.Tier] = r.newGroup(g.Spec.Tier)
		}
		r.gangs[g.ID] = &trackedGang{tier: tiers[g.Spec.Tier], tenant: tenants[g.Spec.Tenant], gpus: float64(g.Spec.GPUs)}
	}
	ordered := config.BuiltInTiers() // the built-in tiers always get the first colors
	for _, t := range s.Rules.Tiers {
		color := slices.IndexFunc(ordered, func(o scheduler.Tier) bool { return o.Name == t.Name })
		if color < 0 {
			color = len(ordered)
			ordered = append(ordered, t)
		}
		if g := tiers[t.Name]; g != nil {
			g.class = seriesClass(color)
			r.tiers = append(r.tiers, g)
		}
	}
	return r
}

func (r *Recorder) newGroup(name string) *group {
	return &group{name: name, heldGPUs: newGauge(r.timeline), pendingGPUs: newGauge(r.timeline), pendingGangs: newGauge(r.timeline)}
}

// groupTenants fills r.tenants, and returns the group of each tenant. The maxTenants tenants with the most work get a
// group each. The remaining tenants share one group per organization, unless only one remains.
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
	others := make(map[string]*group) // the shared group of each organization's remaining tenants
	for i, name := range names {
		t := declared[name]
		t.Weight = cmp.Or(t.Weight, 1)
		if i < maxTenants || len(names) == maxTenants+1 {
			g := r.newGroup(name)
			g.tenant = t
			r.tenants = append(r.tenants, g)
			byTenant[name] = g
			continue
		}
		g := others[t.Organization]
		if g == nil {
			g = r.newGroup("all others")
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

// Capacity records that a node has the given number of usable GPUs from time at onward. Pass it as sim.Options.Capacity.
func (r *Recorder) Capacity(at time.Duration, node string, gpus int) {
	r.now = at
	r.capacity.add(at, r.nodeGroups.setCapacity(at, node, float64(gpus)))
}

// Observe adds the next record. It always returns nil, and has an error result only to fit sim.Run's callback.
func (r *Recorder) Observe(rec sim.Record) error {
	r.now = rec.At
	g := r.gangs[rec.Gang]
	switch f := rec.Fact.(type) {
	case sim.Submitted:
		r.setPending(g, true)
	case sim.WarmupSubmitted: // A warm-up gang is drawn in its tier, but not under any tenant.
		tier := r.tiers[slices.IndexFunc(r.tiers, func(t *group) bool { return t.name == f.Tier })]
		r.gangs[rec.Gang] = &trackedGang{tier: tier, tenant: r.warmups}
	case sim.Rejected:
		r.setPending(g, false)
	case sim.Started:
		r.setPending(g, false)
		g.placement = gang.Placement(f.Members)
		r.addHeld(g, +1)
	case sim.Stopped:
		r.addHeld(g, -1)
		g.placement = nil
		r.setPending(g, true) // if the gang has finished, the Finished record follows immediately
		if f.Lost > 0 {
			if r.lostGPUSeconds[f.Cause] == nil {
				r.lostGPUSeconds[f.Cause] = newCounter(r.timeline)
			}
			r.lostGPUSeconds[f.Cause].add(r.now, float64(f.Lost))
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
	delta := 1.0
	if !pending {
		delta = -1
	}
	for _, stats := range []*group{g.tier, g.tenant} {
		stats.pendingGangs.add(r.now, delta)
		stats.pendingGPUs.add(r.now, delta*g.gpus)
	}
	g.pending = pending
}

// addHeld adds a gang's GPUs to the allocation if sign is +1, and removes them if it is -1.
func (r *Recorder) addHeld(g *trackedGang, sign float64) {
	gpus := sign * float64(g.placement.GPUs())
	g.tier.heldGPUs.add(r.now, gpus)
	g.tenant.heldGPUs.add(r.now, gpus)
	for _, m := range g.placement {
		r.nodeGroups.addHeld(r.now, m.Node, sign*float64(len(m.GPUs)))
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
	capacity := r.capacity.averages(r.now)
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
		s := &share{account: ledger.Account(g.name), kind: "tenant", held: g.heldGPUs.averages(r.now)}
		tenants = append(tenants, s)
		accounts = append(accounts, s.account)
		demand = append(demand, sumSeries(s.held, g.pendingGPUs.averages(r.now)))
		org := s.account.Parent()
		if i := slices.IndexFunc(organizations, func(o *share) bool { return o.account == org }); i >= 0 {
			organizations[i].held = sumSeries(organizations[i].held, s.held)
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

// sumSeries returns the element-wise sum of two series.
func sumSeries(a, b []float64) []float64 {
	out := make([]float64, len(a))
	for i := range a {
		out[i] = a[i] + b[i]
	}
	return out
}
