package shape

import (
	"cmp"
	"maps"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
)

// Models holds the models' load times and speeds.
type Models struct {
	policy     contract.Policy
	opening    time.Duration
	configured map[string]contract.Model
	// Learned and LearnedWakes hold the measured load and wake times.
	Learned, LearnedWakes map[string]time.Duration
	// anyLoad is set if a configured model has a load time or a min_warm.
	anyLoad bool
}

// NewModels returns a table without models.
func NewModels(c contract.Config) *Models {
	return &Models{policy: c.Policy, opening: c.Opening, Learned: make(map[string]time.Duration), LearnedWakes: make(map[string]time.Duration)}
}

// Configure replaces the configured models, and returns their min_warm. A configured load
// or wake time replaces a measured one.
func (t *Models) Configure(models []contract.Model) (minWarm map[string]int) {
	t.configured = make(map[string]contract.Model)
	t.anyLoad = false
	minWarm = make(map[string]int)
	for _, m := range models {
		t.configured[m.Name] = m
		minWarm[m.Name] = m.MinWarm
		t.anyLoad = t.anyLoad || m.Load > 0 || m.MinWarm > 0
	}
	maps.DeleteFunc(t.Learned, func(key string, _ time.Duration) bool {
		return t.configured[gang.ModelName(gang.ModelOfLaneKey(key))].Load > 0
	})
	maps.DeleteFunc(t.LearnedWakes, func(key string, _ time.Duration) bool {
		return t.configured[gang.ModelName(gang.ModelOfLaneKey(key))].Wake > 0
	})
	return minWarm
}

// Load returns the load time of a gang.Spec.LoadKey. It prefers the time measured for that key, then the time
// measured for the bare model name, and then the configured time.
func (t *Models) Load(key string) time.Duration {
	model := gang.ModelOfLaneKey(key)
	return cmp.Or(t.Learned[key], t.Learned[model], t.configured[gang.ModelName(model)].Load)
}

// KnownWake returns the measured or configured wake time of a load key, or 0.
func (t *Models) KnownWake(key string) time.Duration {
	return cmp.Or(t.LearnedWakes[key], t.configured[gang.ModelName(gang.ModelOfLaneKey(key))].Wake)
}

// WakeTime returns the wake time to assume for a load key.
func (t *Models) WakeTime(key string) time.Duration {
	return AssumedWake(t.Load(key), t.KnownWake(key))
}

// wakesPerLoad is the assumed ratio of load time to wake time, for a model whose wake time is unknown.
const wakesPerLoad = 10

// AssumedWake returns the wake time to assume for a model with the given load and wake times. wake is 0 if unknown.
func AssumedWake(load, wake time.Duration) time.Duration {
	return min(cmp.Or(wake, load/wakesPerLoad), load)
}

// SetTimes sets a shape's speed and its startup times.
func (t *Models) SetTimes(s *Shape) {
	s.Load = t.Load(gang.LoadKeyOfLaneKey(s.Lane))
	s.Speed = t.configured[gang.ModelName(s.Model)].Speed
	if !gang.KeepsWeights(s.Lane) {
		s.Load = 0 // An ordinary program loads its weights as part of its run time, in any lane.
	}
	s.read = s.Load
	s.Wake = t.WakeTime(gang.LoadKeyOfLaneKey(s.Lane))
	if s.Model != "" {
		s.Load += t.opening
	}
}

// PricesLoads reports whether the price of an option includes model loads and evictions. That requires reservations
// and backfill.
func (t *Models) PricesLoads() bool {
	return !t.policy.NoWarmPools && !t.policy.NoReservations && !t.policy.NoBackfill && (t.anyLoad || len(t.Learned) > 0)
}

// negligibleLoad is the share of a gang's estimate below which its load is ignored.
const negligibleLoad = 0.01

// LoadMatters reports whether the time to load a gang's model affects its scheduling. It does not if that time is
// negligible, or if a longer checkpoint restore runs in parallel.
func (t *Models) LoadMatters(g contract.Gang) bool {
	load := t.Load(g.Spec.LoadKey())
	if c := g.Spec.Checkpoint; c != nil && g.Done > 0 && c.Restore+g.UploadTime >= load {
		return false
	}
	return t.PricesLoads() && !g.Spec.Warmup && g.Spec.Reuse != gang.ReuseNever &&
		load > t.opening && load.Seconds() >= negligibleLoad*cmp.Or(g.Spec.Estimate, contract.DefaultEstimate).Seconds()
}

// LaneKey returns the key by which the engine identifies a gang.Spec.LaneKey. That is the key itself, or only its
// LoadKey under Policy.NoWarmPools.
func (t *Models) LaneKey(key string) string {
	if t.policy.NoWarmPools {
		return gang.LoadKeyOfLaneKey(key)
	}
	return key
}
