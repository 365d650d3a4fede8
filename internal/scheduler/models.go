package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// ModelLoad replaces a model's load time with one that was measured. The model need
// not be configured. A Load of 0 restores the configured time. The event visits every
// gang, so send it when the estimate has changed noticeably and not after every load.
type ModelLoad struct {
	Model string        `json:"model"`
	Load  time.Duration `json:"load_ns,omitempty"`
}

// MaxLearnedLoads bounds the number of models that have a measured load time.
const MaxLearnedLoads = 4096

func (ev ModelLoad) apply(e *Engine) error {
	switch {
	case ev.Model == "" || ev.Load < 0:
		return fmt.Errorf("invalid load time %s for model %q", ev.Load, ev.Model)
	case ev.Load == 0:
		delete(e.learned, ev.Model)
	case e.learned[ev.Model] == 0 && len(e.learned) >= MaxLearnedLoads:
		return fmt.Errorf("set load time of model %q: limit of %d models reached", ev.Model, MaxLearnedLoads)
	default:
		e.learned[ev.Model] = ev.Load
	}
	for _, r := range e.ends {
		e.measure(r.shape)
	}
	var moved []*waiter
	for _, w := range e.waiting {
		if w.shape.model != ev.Model {
			continue
		}
		if e.measure(w.shape); w.shape.pooled != e.loadMatters(w.Gang) {
			moved = append(moved, w)
		}
	}
	slices.SortFunc(moved, bySeq)
	for _, w := range moved {
		w.Accepted = true
		e.reshape(w)
	}
	e.called++
	return nil
}

// Load returns a model's load time: the measured one, or else the configured one.
func (e *Engine) Load(model string) time.Duration {
	return cmp.Or(e.learned[model], e.models[gang.ModelName(model)].Load)
}

// keepsWarm reports whether the warm-pool rules are in force. They need
// reservations and backfill.
func (e *Engine) keepsWarm() bool {
	p := e.cfg.Policy
	return !p.NoWarmPools && !p.NoReservations && !p.NoBackfill && (e.loadsConfigured || len(e.learned) > 0)
}

// loadMatters reports whether a gang follows the warm-pool rules. A load below 1 % of
// its run time, or one hidden behind a restore, is not worth bending other rules for.
func (e *Engine) loadMatters(g Gang) bool {
	load := e.Load(g.Spec.Model)
	if c := g.Spec.Checkpoint; c != nil && g.Done > 0 && c.Restore >= load {
		return false
	}
	return e.keepsWarm() && !g.Spec.Warmup && g.Spec.Reuse != gang.ReuseNever && load > e.cfg.Opening && load >= estimateOf(g.Spec)/100
}

// laneKey reduces a gang.Spec.LaneKey to its model under the rules without warm pools.
func (e *Engine) laneKey(key string) string {
	if e.cfg.Policy.NoWarmPools {
		return gang.ModelOfLaneKey(key)
	}
	return key
}

// pool returns the pool from which a size takes its lanes.
func (s *shape) pool(z *placement.Size) cluster.Pool {
	return cluster.Pool{Model: s.lane, Width: z.PerNode}
}

// sampleDemand tells the planner what gangs have requested since the last event.
func (e *Engine) sampleDemand() {
	if !e.keepsWarm() || e.now.Before(e.pools.NextSample()) {
		return
	}
	sample := warmpool.NewSample(len(e.tiers), e.capacity())
	add := func(t *tier, tenant *fairshare.Account, s *shape, z *placement.Size, gangs int) {
		var pool cluster.Pool
		if s.load > e.cfg.Opening {
			pool = s.pool(z)
		}
		sample.Add(t.rank, tenant, pool, gangs*z.GPUs())
	}
	for _, r := range e.ends {
		t := r.tier
		if r.owed {
			t = e.tiers[0]
		} // no tier can use its lanes
		add(t, r.tenant, r.shape, &r.size, 1)
	}
	for _, t := range e.tiers {
		for _, c := range t.classes {
			if e.stuckNow(c.shape) {
				continue
			}
			for _, q := range c.subqueues {
				add(t, q.tenant, c.shape, &c.shape.sizes[0], q.unheld())
			}
		}
	}
	e.pools.Observe(e.now, sample, e.Load)
}

func (q *subqueue) unheld() int {
	n := len(q.All())
	if q.own > 0 { // a held gang has its own wait code
		for _, w := range q.All() {
			n -= btoi(w.Held)
		}
	}
	return n
}
