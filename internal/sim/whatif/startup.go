package whatif

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/scheduler"
)

// startupTimes holds what a history says about the time from a gang's placement until it runs.
type startupTimes struct {
	opening time.Duration
	// cold and warm hold the measured start-ups.
	cold, warm map[startupClass]*mean
	// learned holds the load and wake time of each model. If they differ by template or version, it has the longest.
	learned map[string]scheduler.Model
}

// startupClass groups the gangs that take a similar time to start.
type startupClass struct {
	loadKey       string
	customCommand bool
}

func classOf(g *history.Gang) startupClass { return startupClass{g.Spec.LoadKey(), g.CustomCommand} }

type mean struct {
	sum   time.Duration
	count int
}

func addSample(means map[startupClass]*mean, class startupClass, d time.Duration) {
	if means[class] == nil {
		means[class] = new(mean)
	}
	means[class].sum += d
	means[class].count++
}

// or returns the mean, or fallback if m is nil.
func (m *mean) or(fallback time.Duration) time.Duration {
	if m == nil {
		return fallback
	}
	return m.sum / time.Duration(m.count)
}

func (h *History) startupTimes() *startupTimes {
	t := &startupTimes{
		opening: h.Rules.Opening,
		cold:    make(map[startupClass]*mean), warm: make(map[startupClass]*mean), learned: make(map[string]scheduler.Model),
	}
	for _, g := range h.Gangs {
		switch s := g.Startup; {
		case s == nil || s.Failed:
		case s.Cold:
			addSample(t.cold, classOf(g), s.Took)
		default:
			addSample(t.warm, classOf(g), s.Took)
		}
		if g.Load != nil && *g.Load > gang.LaneOpenTime { // a leader also ignores shorter loads
			m := t.learned[g.Spec.Model]
			t.learned[g.Spec.Model] = scheduler.Model{Name: g.Spec.Model, Load: max(m.Load, *g.Load), Wake: max(m.Wake, g.Wake)}
		}
	}
	return t
}

// models returns the configured models, completed with the learned times.
func (t *startupTimes) models(configured []scheduler.Model) []scheduler.Model {
	all := maps.Clone(t.learned)
	for _, m := range configured {
		m.Load = cmp.Or(m.Load, all[m.Name].Load)
		m.Wake = cmp.Or(m.Wake, all[m.Name].Wake)
		all[m.Name] = m
	}
	return slices.SortedFunc(maps.Values(all), func(a, b scheduler.Model) int { return cmp.Compare(a.Name, b.Name) })
}

// of returns how long a gang takes to start in new lanes and in warm ones. It prefers the gang's own last start, then
// the mean of similar gangs, and then the learned load time.
func (t *startupTimes) of(g *history.Gang) (cold, warm time.Duration) {
	assumed := t.opening
	if g.Load != nil {
		assumed += *g.Load
	}
	cold = t.cold[classOf(g)].or(assumed)
	warm = t.warm[classOf(g)].or(0)
	switch s := g.Startup; {
	case s == nil:
	case s.Cold:
		cold = s.Took
	default:
		warm = s.Took
	}
	return cold, warm
}

// ModelsWithoutLoadTime lists the models whose load time is not configured, learned, or evident from a cold start in
// the history. A replay loads them at once.
func (h *History) ModelsWithoutLoadTime() []string {
	known := make(map[string]bool)
	for _, g := range h.Gangs {
		hasColdStart := g.Startup != nil && g.Startup.Cold
		known[g.Spec.Model] = known[g.Spec.Model] || g.Load != nil || hasColdStart
	}
	maps.DeleteFunc(known, func(_ string, isKnown bool) bool { return isKnown })
	return slices.Sorted(maps.Keys(known))
}
