// Package timings estimates load, run and checkpoint times from recent observations.
package timings

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxClasses limits the number of records. Beyond it, the least recently observed class is evicted.
	maxClasses = 4096
	// maxSamples is how many samples are kept for each class and kind.
	maxSamples = 9
	// minRuns is how many runs a run time estimate needs, because run time depends on each gang's params.
	minRuns = 3
	// rewriteAfter is how often the stored samples are refreshed while their median is stable.
	rewriteAfter = 10 * time.Minute
	// minDifference is the largest change of an estimate that is too small to matter to scheduling.
	minDifference = 250 * time.Millisecond
)

// History holds the samples. It writes a class to Consul only when an estimate has changed
// noticeably, so a steady workload causes almost no writes.
type History struct {
	current map[Class]Record
	stored  *writeset.Table[Record]
}

// New returns an empty history.
func New(writes *writeset.Set) *History {
	return &History{
		current: make(map[Class]Record),
		stored:  writeset.NewTable[Record](writes, writeset.Timing, func(id string) string { return Prefix + id }),
	}
}

// Restore loads stored records.
func (h *History) Restore(records []*Record) {
	for _, r := range records {
		h.current[r.Class] = *r
		h.stored.Load(r.id(), *r)
	}
}

// LoadClasses lists the classes that have load or wake times, sorted.
func (h *History) LoadClasses() (classes []Class) {
	for class, r := range h.current {
		if len(r.Samples[Load])+len(r.Samples[Wake]) > 0 {
			classes = append(classes, class)
		}
	}
	slices.SortFunc(classes, func(a, b Class) int {
		return cmp.Or(cmp.Compare(a.Model, b.Model), cmp.Compare(a.Template, b.Template))
	})
	return classes
}

// Observe adds a sample. It returns the class that was evicted for it, or the zero Class.
func (h *History) Observe(class Class, kind Kind, took time.Duration, now time.Time) (evicted Class) {
	if class.Model == "" || outOfRange(took) {
		return evicted
	}
	old, known := h.current[class]
	if !known && len(h.current) >= maxClasses {
		evicted = h.evict()
	}
	r := Record{gang.SchemaVersion, class, gang.Millis(now), make(map[Kind][]time.Duration)}
	maps.Copy(r.Samples, old.Samples)
	samples := append(slices.Clone(r.Samples[kind]), took)
	r.Samples[kind] = samples[max(0, len(samples)-maxSamples):]
	h.current[class] = r

	id := class.id()
	stored, _ := h.stored.Get(id)
	if len(samples) <= minRuns || Differs(stored.median(kind), r.median(kind)) || r.At-stored.At > rewriteAfter.Milliseconds() {
		h.stored.Put(id, r)
	}
	return evicted
}

func (h *History) evict() Class {
	var oldest Record
	for _, r := range h.current {
		if oldest.Model == "" || r.At < oldest.At || r.At == oldest.At && r.id() < oldest.id() {
			oldest = r
		}
	}
	delete(h.current, oldest.Class)
	h.stored.Delete(oldest.id())
	return oldest.Class
}

// Expire deletes the tenants' classes that were last observed before a time. Load times stay.
func (h *History) Expire(before time.Time) {
	for id, r := range h.stored.All() {
		if r.Tenant != "" && h.current[r.Class].At < gang.Millis(before) {
			delete(h.current, r.Class)
			h.stored.Delete(id)
		}
	}
}

// Differs reports whether an estimate has changed noticeably, which means by more than a tenth and more than minDifference.
func Differs(before, after time.Duration) bool {
	return (after - before).Abs() > max(before/10, minDifference)
}

// Load returns the median load time of a class, or 0 if it is unknown.
func (h *History) Load(class Class) time.Duration {
	r := h.current[class]
	return r.median(Load)
}

// WakeTime returns the median wake time of a class, or 0 if it is unknown.
func (h *History) WakeTime(class Class) time.Duration {
	r := h.current[class]
	return r.median(Wake)
}

// Estimate returns the median run time of a class, or 0 if it has too few runs.
func (h *History) Estimate(class Class) time.Duration {
	r := h.current[class]
	if len(r.Samples[Run]) < minRuns {
		return 0
	}
	return max(r.median(Run).Round(time.Second), time.Second)
}

// WithEstimates returns the specification with estimates for the times that it leaves unset.
// It does not modify its argument. Estimates are in whole seconds.
func (h *History) WithEstimates(spec *gang.Spec) *gang.Spec {
	r, known := h.current[ClassOf(spec)]
	if !known || spec.Overrides != nil {
		return spec
	}
	out := *spec
	out.LearnEstimate(h.Estimate(r.Class))
	if spec.Checkpoint != nil {
		c := *spec.Checkpoint
		c.Cost = cmp.Or(c.Cost, r.saveCost().Truncate(time.Second))
		c.Restore = cmp.Or(c.Restore, r.median(Restore).Truncate(time.Second))
		out.Checkpoint = &c
	}
	return &out
}

// saveCost estimates the time for the rest of the current step plus a save. It uses the fastest samples, because an
// overestimate is worse than an underestimate. An overestimate gets a gang preempted without a checkpoint, while the
// grace period limits the harm of an underestimate.
func (r *Record) saveCost() time.Duration {
	if len(r.Samples[Save]) == 0 {
		return 0
	}
	cost := slices.Min(r.Samples[Save])
	if steps := r.Samples[Step]; len(steps) > 0 {
		cost += slices.Min(steps) / 2
	}
	return min(cost, gang.MaxDuration)
}
