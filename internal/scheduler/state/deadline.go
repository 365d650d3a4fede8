package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
)

// FirstStepBy returns when a gang must take its first step to meet target_wait, or the zero time.
func (p *Pending) FirstStepBy() time.Time {
	if p.Tier.TargetWait == 0 || p.Attempt > 1 || p.Spec.Warmup {
		return time.Time{}
	}
	return p.Submitted.Add(p.Tier.TargetWait)
}

// MissedTargets counts how many of its two targets, target_wait and the deadline, the gang would miss with the given
// first step and end.
func (p *Pending) MissedTargets(firstStep, end time.Time) int {
	return btoi(Exceeds(firstStep, p.FirstStepBy())) + btoi(Exceeds(end, contract.DeadlineOf(p.Spec)))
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

func (p *Pending) latestStarts() (out []LatestStart) {
	if by := p.FirstStepBy(); !by.IsZero() {
		out = append(out, LatestStart{by.UnixNano(), p})
	}
	if by := contract.DeadlineOf(p.Spec); !by.IsZero() {
		out = append(out, LatestStart{by.Add(-p.MinRunTime).UnixNano(), p})
	}
	return out
}

// DeadlineIndex holds the latest starts of one tenant's gangs in a tier, earliest first.
type DeadlineIndex []LatestStart

func (d *DeadlineIndex) insert(pending *Pending) {
	for _, s := range pending.latestStarts() {
		at, _ := slices.BinarySearchFunc(*d, s, LatestStart.Compare)
		*d = slices.Insert(*d, at, s)
	}
}

func (d *DeadlineIndex) remove(pending *Pending) {
	for _, s := range pending.latestStarts() {
		at, _ := slices.BinarySearchFunc(*d, s, LatestStart.Compare)
		*d = slices.Delete(*d, at, at+1)
	}
}

// Rebuild recomputes the index. Call it after a change of the tier's target_wait.
func (d *DeadlineIndex) Rebuild(gangs []*Pending) {
	*d = nil
	for _, pending := range gangs {
		*d = append(*d, pending.latestStarts()...)
	}
	slices.SortFunc(*d, LatestStart.Compare)
}

// From returns the entries at or after a time.
func (d DeadlineIndex) From(t time.Time) DeadlineIndex {
	at, _ := slices.BinarySearchFunc(d, t.UnixNano(), func(s LatestStart, t int64) int { return cmp.Compare(s.At, t) })
	return d[at:]
}
