package trace

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim"
)

// NewEstimator returns the estimator with the given name: "given", "none", "exact", "class-median" or "factor:N". For
// "given" it returns nil, which keeps the users' estimates. Each simulation needs its own estimator.
func NewEstimator(name string) (sim.Estimator, error) {
	factor, byFactor := strings.CutPrefix(name, "factor:")
	switch {
	case name == "given":
		return nil, nil
	case name == "none":
		return scaledEstimator(0), nil
	case name == "exact":
		return scaledEstimator(1), nil
	case name == "class-median":
		return NewClassMedian(), nil
	case byFactor:
		f, err := strconv.ParseFloat(factor, 64)
		if err != nil || !(f >= 0.01 && f <= 1000) {
			return nil, fmt.Errorf("factor:%s: the factor must be a number from 0.01 to 1000", factor)
		}
		return scaledEstimator(f), nil
	}
	return nil, fmt.Errorf("invalid estimates %q: must be given, none, exact, class-median or factor:N", name)
}

// scaledEstimator estimates a gang's true run time multiplied by a factor. A factor of 0 yields no estimate.
type scaledEstimator float64

// Estimate is part of sim.Estimator.
func (f scaledEstimator) Estimate(g *config.ScenarioGang) (estimate time.Duration, learned bool) {
	if f == 0 {
		return 0, false
	}
	return max(time.Duration(math.Round(float64(g.Duration)*float64(f))), time.Millisecond), false
}

// Finished is part of sim.Estimator.
func (scaledEstimator) Finished(*config.ScenarioGang) {}

// classMedian estimates the median run time of similar gangs that have finished. It uses the narrowest class that has
// enough samples: the same tenant, tier, model and GPUs; then the same tier, model and GPUs; then the same tier; then
// all gangs.
type classMedian struct {
	finished map[class]*history
}

// class is a group of similar gangs. Zero fields match any gang.
type class struct {
	tenant, tier, model string
	gpus                int
}

const (
	// minSamples is the number of finished gangs that a class needs for a meaningful median.
	minSamples = 5
	// maxSamples is the number of recent run times that a class keeps.
	maxSamples = 101
)

// NewClassMedian returns the estimator "class-median".
func NewClassMedian() sim.Estimator { return &classMedian{make(map[class]*history)} }

func classesOf(g *config.ScenarioGang) [4]class {
	s := g.Spec
	return [4]class{{s.Tenant, s.Tier, s.Model, s.GPUs}, {"", s.Tier, s.Model, s.GPUs}, {tier: s.Tier}, {}}
}

// Estimate is part of sim.Estimator.
func (c *classMedian) Estimate(g *config.ScenarioGang) (estimate time.Duration, learned bool) {
	for _, k := range classesOf(g) {
		if h := c.finished[k]; h != nil && len(h.sorted) >= minSamples {
			return h.sorted[len(h.sorted)/2], true
		}
	}
	return 0, false
}

// Finished is part of sim.Estimator.
func (c *classMedian) Finished(g *config.ScenarioGang) {
	for _, k := range classesOf(g) {
		h := c.finished[k]
		if h == nil {
			h = new(history)
			c.finished[k] = h
		}
		h.add(g.Duration)
	}
}

// history holds the most recent run times of a class, both in order of completion and sorted.
type history struct{ recent, sorted []time.Duration }

func (h *history) add(d time.Duration) {
	if len(h.recent) == maxSamples {
		oldest, _ := slices.BinarySearch(h.sorted, h.recent[0])
		h.sorted = slices.Delete(h.sorted, oldest, oldest+1)
		h.recent = slices.Delete(h.recent, 0, 1)
	}
	i, _ := slices.BinarySearch(h.sorted, d)
	h.sorted = slices.Insert(h.sorted, i, d)
	h.recent = append(h.recent, d)
}
