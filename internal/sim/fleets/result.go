package fleets

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

// Result is the cost and the service of one fleet.
type Result struct {
	// Fleet is "fixed", "threshold" or "planned".
	Fleet     string  `json:"fleet"`
	Threshold float64 `json:"threshold,omitempty"`
	// SameService reports whether gangs start as promptly as on the planned fleet. In the results of Comparison.Run,
	// it is false if no fleet of this kind does.
	SameService bool    `json:"same_service"`
	Cost        float64 `json:"cost"`
	// Goodput, Booting and Loading are shares of the paid GPU time, which includes fixed nodes.
	Goodput float64 `json:"goodput"`
	Booting float64 `json:"booting"`
	Loading float64 `json:"loading"`
	// Redone is the repeated work as a share of the useful work.
	Redone     float64   `json:"redone"`
	PeakNodes  int       `json:"peak_nodes"`
	Unfinished int       `json:"unfinished"`
	Failed     int       `json:"failed"`
	Rejected   int       `json:"rejected"`
	Pools      []PoolUse `json:"pools"`
	Tiers      []Service `json:"tiers"`
	// Step is the time that each value of a series covers. End is the end of the simulation.
	Step, End time.Duration `json:"-"`
}

// PoolUse is the usage and cost of one pool.
type PoolUse struct {
	Name      string  `json:"name"`
	NodeHours float64 `json:"node_hours"`
	Cost      float64 `json:"cost"`
	// Nodes and HourlyCost are time series, with one mean for each Result.Step.
	Nodes, HourlyCost []float64 `json:"-"`
}

// Service summarizes the times from submission to the first step of a tier's gangs.
type Service struct {
	Tier  string `json:"tier"`
	Gangs int    `json:"gangs"`
	// Target is the tier's target_wait or, without one, the planned fleet's P95.
	Target float64 `json:"target_s"`
	// Met is the share of the gangs that reached their first step within Target.
	Met float64 `json:"target_met"`
	P50 float64 `json:"p50_s"`
	P95 float64 `json:"p95_s"`
	// Series holds the P95 of the gangs that arrived in each Result.Step, including excluded periods.
	Series []float64 `json:"-"`
}

// Name describes the fleet and its setting.
func (r *Result) Name() string {
	switch r.Fleet {
	case "fixed":
		return fmt.Sprintf("fixed at %d", r.PeakNodes)
	case "threshold":
		return fmt.Sprintf("threshold %.0f %%", 100*r.Threshold)
	}
	return r.Fleet
}

// evaluate fills in r's outcome counts, its service by tier and SameService.
func (c *Comparison) evaluate(r *Result, lives []sim.Life, planned *Result) {
	byTier := make(map[string][]sim.Life)
	for _, l := range lives {
		switch {
		case !l.Arrived:
			continue
		case l.Rejected:
			r.Rejected++
			continue
		case l.Outcome == "":
			r.Unfinished++
		case l.Outcome != sim.Succeeded:
			r.Failed++
		}
		byTier[l.Gang.Spec.Tier] = append(byTier[l.Gang.Spec.Tier], l)
	}
	r.SameService = planned == nil || c.Until != sim.Forever || r.Unfinished <= planned.Unfinished
	for _, t := range c.Scenario.Rules.Tiers {
		if len(byTier[t.Name]) == 0 {
			continue
		}
		var reference *Service
		if planned != nil {
			reference = &planned.Tiers[len(r.Tiers)]
		}
		s := c.tierService(r, t, byTier[t.Name], reference)
		r.Tiers = append(r.Tiers, s)
		r.SameService = r.SameService && (reference == nil || s.Met >= min(reference.Met, ServiceLevel))
	}
}

// tierService returns the service that a tier's gangs received. reference is the planned fleet's service, or nil if r
// is the planned fleet.
func (c *Comparison) tierService(r *Result, t scheduler.Tier, lives []sim.Life, reference *Service) Service {
	var waits []float64
	columns := make([][]float64, r.End/r.Step+1)
	for _, l := range lives {
		wait := (l.FirstStep - l.Gang.At).Seconds()
		i := l.Gang.At / r.Step
		columns[i] = append(columns[i], wait)
		if !c.isExcluded(l.Gang.At) {
			waits = append(waits, wait)
		}
	}
	s := Service{Tier: t.Name, Gangs: len(waits), Target: t.TargetWait.Seconds(), P50: quantile(waits, 0.5), P95: quantile(waits, ServiceLevel)}
	if reference != nil {
		s.Target = reference.Target
	} else if s.Target == 0 {
		s.Target = s.P95
	}
	s.Met = 1
	if late := slices.IndexFunc(waits, func(w float64) bool { return w > s.Target }); late >= 0 {
		s.Met = float64(late) / float64(len(waits))
	}
	for _, column := range columns {
		s.Series = append(s.Series, quantile(column, ServiceLevel))
	}
	return s
}

// quantile sorts values in place and returns their q-quantile, or 0 if there are none.
func quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[int(math.Ceil(q*float64(len(values))))-1]
}
