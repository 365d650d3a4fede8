package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
)

// FirstStepBy returns when a gang must take its first step to meet target_wait, or the zero time.
func (w *Pending) FirstStepBy() time.Time {
	if w.Tier.TargetWait == 0 || w.Attempt > 1 || w.Spec.Warmup {
		return time.Time{}
	}
	return w.Submitted.Add(w.Tier.TargetWait)
}

// MissedTargets counts how many of its two targets, target_wait and the deadline, the gang would miss with the given
// first step and end.
func (w *Pending) Misses(firstStep, end time.Time) int {
	return btoi(After(firstStep, w.FirstStepBy())) + btoi(After(end, contract.DeadlineOf(w.Spec)))
}

// LatestStart is the last time, in Unix nanoseconds, at which a gang could start and still meet its target_wait or
// its deadline.
type LatestStart struct {
	At   int64
	Gang *Pending
}

// Compare orders by time, then by arrival.
func (a LatestStart) Compare(b LatestStart) int {
	if a.At != b.At {
		return cmp.Compare(a.At, b.At)
	}
	return BySeq(a.Gang, b.Gang)
}

func (w *Pending) latestStarts() (out []LatestStart) {
	if by := w.FirstStepBy(); !by.IsZero() {
		out = append(out, LatestStart{by.UnixNano(), w})
	}
	if by := contract.DeadlineOf(w.Spec); !by.IsZero() {
		out = append(out, LatestStart{by.Add(-w.Shortest).UnixNano(), w})
	}
	return out
}

// DeadlineIndex holds the latest starts of one tenant's gangs in a tier, earliest first.
type DeadlineIndex []LatestStart

func (x *DeadlineIndex) insert(w *Pending) {
	for _, s := range w.latestStarts() {
		at, _ := slices.BinarySearchFunc(*x, s, LatestStart.Compare)
		*x = slices.Insert(*x, at, s)
	}
}

func (x *DeadlineIndex) remove(w *Pending) {
	for _, s := range w.latestStarts() {
		at, _ := slices.BinarySearchFunc(*x, s, LatestStart.Compare)
		*x = slices.Delete(*x, at, at+1)
	}
}

// Rebuild recomputes the index. Call it after a change of the tier's target_wait.
func (x *DeadlineIndex) Rebuild(gangs []*Pending) {
	*x = nil
	for _, w := range gangs {
		*x = append(*x, w.latestStarts()...)
	}
	slices.SortFunc(*x, LatestStart.Compare)
}

// From returns the entries at or after a time.
func (x DeadlineIndex) From(t time.Time) DeadlineIndex {
	at, _ := slices.BinarySearchFunc(x, t.UnixNano(), func(s LatestStart, t int64) int { return cmp.Compare(s.At, t) })
	return x[at:]
}
