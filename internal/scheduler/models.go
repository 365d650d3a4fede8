package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// ModelLoad replaces a model's load time with one that was measured. Model is a gang.Spec.LoadKey, and
// need not be configured. A Load of 0 restores the configured time. The event visits every
// gang, so send it when the estimate has changed noticeably and not after every load.
type ModelLoad struct {
	Model string        `json:"model"`
	Load  time.Duration `json:"load_ns,omitempty"`
}

// MaxLearnedLoads bounds the number of models that have a measured load time.
const MaxLearnedLoads = 4096

func (ev ModelLoad) apply(e *Engine) error {
	return e.learn(e.models.learned, "load", ev.Model, ev.Load)
}

func (ev ModelWake) apply(e *Engine) error {
	return e.learn(e.models.learnedWakes, "wake", ev.Model, ev.Wake)
}

func (e *Engine) learn(learned map[string]time.Duration, kind, model string, d time.Duration) error {
	switch {
	case model == "" || d < 0:
		return fmt.Errorf("invalid %s time %s for model %q", kind, d, model)
	case d == 0:
		delete(learned, model)
	case learned[model] == 0 && len(learned) >= MaxLearnedLoads:
		return fmt.Errorf("set %s time of model %q: limit of %d models reached", kind, model, MaxLearnedLoads)
	default:
		learned[model] = d
	}
	e.remeasure()
	return nil
}

// Load returns the load time of a gang.Spec.LoadKey: the measured one, or else the configured one.
func (e *Engine) Load(key string) time.Duration { return e.models.load(key) }

// modelTable holds the models' load times and speeds.
type modelTable struct {
	policy     Policy
	opening    time.Duration
	configured map[string]Model
	// learned and learnedWakes hold the measured load and wake times.
	learned, learnedWakes map[string]time.Duration
	// anyLoad is set if a configured model has a load time or a min_warm.
	anyLoad bool
}

func newModelTable(c Config) *modelTable {
	return &modelTable{policy: c.Policy, opening: c.Opening, learned: make(map[string]time.Duration), learnedWakes: make(map[string]time.Duration)}
}

// configure replaces the configured models, and returns their min_warm. A configured load
// or wake time replaces a measured one.
func (t *modelTable) configure(models []Model) (minWarm map[string]int) {
	t.configured, t.anyLoad, minWarm = make(map[string]Model), false, make(map[string]int)
	for _, m := range models {
		t.configured[m.Name], minWarm[m.Name] = m, m.MinWarm
		t.anyLoad = t.anyLoad || m.Load > 0 || m.MinWarm > 0
	}
	maps.DeleteFunc(t.learned, func(key string, _ time.Duration) bool {
		return t.configured[gang.ModelName(gang.ModelOfLaneKey(key))].Load > 0
	})
	maps.DeleteFunc(t.learnedWakes, func(key string, _ time.Duration) bool {
		return t.configured[gang.ModelName(gang.ModelOfLaneKey(key))].Wake > 0
	})
	return minWarm
}

// load falls back on the time of the model alone, which is all that releases up to 2957c51d measured.
func (t *modelTable) load(key string) time.Duration {
	model := gang.ModelOfLaneKey(key)
	return cmp.Or(t.learned[key], t.learned[model], t.configured[gang.ModelName(model)].Load)
}

func (t *modelTable) knownWake(key string) time.Duration {
	return cmp.Or(t.learnedWakes[key], t.configured[gang.ModelName(gang.ModelOfLaneKey(key))].Wake)
}

func (t *modelTable) wake(key string) time.Duration {
	return AssumedWake(t.load(key), t.knownWake(key))
}

// measure sets a shape's speed and its startup times.
func (t *modelTable) measure(s *shape) {
	s.load, s.speed = t.load(gang.LoadKeyOfLaneKey(s.lane)), t.configured[gang.ModelName(s.model)].Speed
	if !gang.KeepsWeights(s.lane) {
		s.load = 0 // a program loads within its run time, in any lane
	}
	s.read, s.wake = s.load, t.wake(gang.LoadKeyOfLaneKey(s.lane))
	if s.model != "" {
		s.load += t.opening
	}
}

// keepsWarm reports whether loads and evictions are priced. That needs reservations and backfill.
func (t *modelTable) keepsWarm() bool {
	return !t.policy.NoWarmPools && !t.policy.NoReservations && !t.policy.NoBackfill && (t.anyLoad || len(t.learned) > 0)
}

// loadMatters is false if a gang's load is negligible, or hidden behind a restore.
func (t *modelTable) loadMatters(g Gang) bool {
	load := t.load(g.Spec.LoadKey())
	if c := g.Spec.Checkpoint; c != nil && g.Done > 0 && c.Restore >= load {
		return false
	}
	return t.keepsWarm() && !g.Spec.Warmup && g.Spec.Reuse != gang.ReuseNever &&
		load > t.opening && load.Seconds() >= tuning.negligibleLoad*cmp.Or(g.Spec.Estimate, tuning.defaultEstimate).Seconds()
}

// laneKey reduces a gang.Spec.LaneKey to its LoadKey under the policy without warm pools.
func (t *modelTable) laneKey(key string) string {
	if t.policy.NoWarmPools {
		return gang.LoadKeyOfLaneKey(key)
	}
	return key
}

// sampleDemand tells the planner which lanes the running and pending gangs request.
func (e *Engine) sampleDemand() {
	if !e.models.keepsWarm() || e.now.Before(e.pools.NextSample()) {
		return
	}
	sample := warmpool.NewSample(len(e.tiers), e.capacity())
	add := func(rank int, tenant *fairshare.Account, s *shape, z *placement.Size, gpus int) {
		var pool cluster.Pool
		if s.load > e.cfg.Opening {
			pool = s.pool(z)
		}
		sample.Add(rank, tenant, pool, gpus)
	}
	for _, r := range e.runs.byEnd {
		owed := e.entitlements().owed(r) // no tier can take its lanes
		add(r.tier.rank*btoi(!owed), r.tenant, r.shape, &r.size, r.size.GPUs())
	}
	for _, t := range e.tiers {
		for _, c := range t.classes {
			if e.cache.stuck(c.shape) {
				continue
			}
			for _, q := range c.subqueues {
				add(t.rank, q.tenant, c.shape, &c.shape.sizes[0], q.gpus)
			}
		}
	}
	e.pools.Observe(e.now, sample, e.models.load)
}
