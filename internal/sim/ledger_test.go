package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// ledger computes, from the records alone, how much GPU time each declared tenant held, and how much would have been fair.
type ledger struct {
	at       time.Duration
	halfLife time.Duration
	gangs    map[gang.ID]*config.ScenarioGang
	tenants  []*tenantUsage
	byName   map[string]*tenantUsage
	total    float64 // the GPU-seconds that all tenants held
}

// tenantUsage is a tenant's current GPUs, and its totals in GPU-seconds.
type tenantUsage struct {
	scheduler.Tenant
	running, waiting int
	past             float64 // the decayed average of the GPUs held
	// held is the GPU time that the tenant held. fair integrates its share of the GPUs that all tenants held at each
	// instant. attainable integrates its demand, limited to those GPUs. work is the total work of its gangs.
	held, fair, attainable, work float64
	// queued is the time for which the tenant had pending gangs, in seconds.
	queued float64
}

func newLedger(s *config.Scenario) *ledger {
	l := &ledger{halfLife: s.Rules.HalfLife, gangs: make(map[gang.ID]*config.ScenarioGang), byName: make(map[string]*tenantUsage)}
	for i := range s.Gangs {
		l.gangs[s.Gangs[i].ID] = &s.Gangs[i]
	}
	for _, t := range s.Rules.Tenants {
		u := &tenantUsage{Tenant: t}
		l.tenants = append(l.tenants, u)
		l.byName[t.Name] = u
	}
	return l
}

// observe updates the ledger with a record.
func (l *ledger) observe(r Record) error {
	l.advance(r.At)
	g := l.gangs[r.Gang]
	if g == nil || l.byName[g.Spec.Tenant] == nil {
		return nil
	}
	u := l.byName[g.Spec.Tenant]
	switch f := r.Fact.(type) {
	case Submitted:
		u.waiting += g.Spec.GPUs
		u.work += float64(g.Spec.GPUs) * g.Duration.Seconds()
	case Rejected:
		return fmt.Errorf("%s is rejected: %s", r.Gang, f.Reason)
	case Started:
		u.waiting -= f.GPUs
		u.running += f.GPUs
	case Stopped:
		u.running -= g.Spec.GPUs
		if f.Cause != CauseFinished {
			u.waiting += g.Spec.GPUs
		}
	}
	return nil
}

// advance integrates the usage up to a time.
func (l *ledger) advance(to time.Duration) {
	d := (to - l.at).Seconds()
	if d <= 0 {
		return
	}
	l.at = to
	running := 0
	for _, u := range l.tenants {
		running += u.running
	}
	decay := 0.0
	if l.halfLife > 0 {
		decay = math.Exp2(-d / l.halfLife.Seconds())
	}
	fair := l.divide(float64(running), (*tenantUsage).demand)
	for i, u := range l.tenants {
		u.held += float64(u.running) * d
		u.fair += fair[i] * d
		u.attainable += min(u.demand(), float64(running)) * d
		if u.waiting > 0 {
			u.queued += d
		}
		if l.halfLife > 0 {
			u.past = float64(u.running) + (u.past-float64(u.running))*decay
		}
	}
	l.total += float64(running) * d
}

// demand returns the GPUs that the tenant would hold now if it could.
func (u *tenantUsage) demand() float64 {
	if all := u.running + u.waiting; u.MaxGPUs == 0 || all < u.MaxGPUs {
		return float64(all)
	}
	return float64(u.MaxGPUs)
}

// share returns the tenant's usage per weight, which orders the queue.
func (u *tenantUsage) share() float64 { return (float64(u.running) + u.past) / u.Weight }

// divide returns each tenant's weighted max-min share of total, given its demand.
func (l *ledger) divide(total float64, demand func(*tenantUsage) float64) []float64 {
	out := make([]float64, len(l.tenants))
	order := make([]int, len(l.tenants))
	weights := 0.0
	for i, u := range l.tenants {
		order[i] = i
		weights += u.Weight
	}
	slices.SortFunc(order, func(a, b int) int {
		return cmp.Compare(demand(l.tenants[a])/l.tenants[a].Weight, demand(l.tenants[b])/l.tenants[b].Weight)
	})
	for _, i := range order {
		u := l.tenants[i]
		out[i] = min(demand(u), total*u.Weight/weights)
		total -= out[i]
		weights -= u.Weight
	}
	return out
}

// fairShares returns the GPU-seconds that each tenant should have held. That is the lesser of the integral of its
// instantaneous share, and its share of the total GPU time. The two differ for tenants that come and go, because a
// tenant that held a lot before others arrived gets less afterwards.
func (l *ledger) fairShares() []float64 {
	out := l.divide(l.total, func(u *tenantUsage) float64 { return min(u.attainable, u.work) })
	for i, u := range l.tenants {
		out[i] = min(out[i], u.fair)
	}
	return out
}
