package history

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// span is the time for which an attempt held its GPUs. Times are in Unix milliseconds, and
// placed <= started <= stopped <= released. An attempt that never ran has started == stopped.
type span struct {
	placed, started, stopped, released int64
	gpus                               int
	nodes                              []string
	// queued is when the attempt began to wait for GPUs, after any hold, pause or backoff. It is 0 if the gang has
	// waited since it was accepted, or if the time is unknown.
	queued int64
	// work is the part of the span in which the gang advanced, as usage reports count it.
	work gang.Work
	// displaced means that the scheduler stopped the attempt, for another gang or to vacate a node. What that cost is
	// no part of the gang's work.
	displaced   bool
	preemptions int
	// lost is the run time before stopped that the attempt did not save. It is 0 if the gang succeeded or was cancelled
	// in this attempt.
	lost int64
	// open means that the attempt still holds its GPUs, and has not been charged for them.
	open bool
}

func (s *span) gpuMillis() int64 { return int64(s.gpus) * (s.released - s.placed) }

// spansOf returns the spans of a gang's attempts, oldest first.
func spansOf(r *gang.Record, now int64) []span {
	var spans []span
	for _, a := range r.Attempts {
		spans = append(spans, endedSpan(r, &a))
	}
	if len(spans) > 0 && r.Attempts[0].N > 1 {
		spans = slices.Insert(spans, 0, forgottenSpan(r, spans))
	}
	addReleaseTimes(r, spans, now)
	if r.State.Placed() && r.EndedAttempt() == nil && r.Times.Decided != 0 {
		current := span{queued: r.Times.Queued, placed: r.Times.Decided, gpus: r.Size(), open: true}
		current.stopped = max(now, r.Times.Decided, r.Times.Started)
		current.released = current.stopped
		current.started = cmp.Or(r.Times.Started, current.stopped)
		current.work, _ = r.Work(r.Attempt)
		for _, m := range r.Members {
			current.nodes = append(current.nodes, m.Node)
		}
		spans = append(spans, current)
	}
	return spans
}

func endedSpan(r *gang.Record, a *gang.Attempt) span {
	s := span{placed: cmp.Or(a.Decided, a.Ended), started: cmp.Or(a.Started, a.Ended), stopped: a.Ended, released: a.Ended, gpus: sizeOf(r, a)}
	s.work, _ = r.Work(a.N)
	s.queued = a.Queued
	isCurrent := a.N == r.Attempt && r.Times.Decided != 0
	if isCurrent { // releases up to 0.5 stored the time only here
		s.queued = r.Times.Queued
	}
	for _, m := range a.Members {
		s.nodes = append(s.nodes, m.Node)
	}
	switch scheduler.Cause(a.Cause) {
	case scheduler.Preempted, scheduler.Moved:
		s.displaced = true
		s.preemptions = 1
	case scheduler.Resized, scheduler.Drained, scheduler.Maintained, scheduler.Spot, scheduler.Reserved:
		s.displaced = true
	}
	if s.displaced || !isCurrent || r.State == gang.Failed {
		s.lost = min(a.LostGPUMillis/int64(s.gpus), s.stopped-s.started)
	}
	return s
}

// sizeOf returns an attempt's GPUs. Only the members of earlier attempts are recorded, so an elastic gang on a single
// node is taken to have had its preferred size.
func sizeOf(r *gang.Record, a *gang.Attempt) int {
	members := len(a.Members) + a.OmittedMembers
	switch {
	case a.N == r.Attempt && len(r.Members) > 0:
		return r.Size()
	case members == 0 || r.PerNode == 0:
		return max(r.GPUs, 1)
	case members == 1:
		return min(r.GPUs, r.PerNode)
	}
	return members * r.PerNode
}

// forgottenSpan stands for the oldest attempts, which a record counts only in its totals. They are taken to have ended
// as the oldest recorded attempt did.
func forgottenSpan(r *gang.Record, recorded []span) span {
	gpuMillis := r.GPUMillis
	run := r.RunMillis
	for _, s := range recorded {
		gpuMillis -= s.gpuMillis()
		run -= s.stopped - s.started
	}
	next := recorded[0]
	s := span{stopped: next.placed, released: next.placed, gpus: next.gpus, displaced: next.displaced}
	s.placed = min(max(s.stopped-gpuMillis/int64(s.gpus), r.EligibleSince()), s.stopped)
	s.started = max(s.stopped-max(run, 0), s.placed)
	s.work = gang.Work{From: s.started, Until: s.stopped}
	s.preemptions = next.preemptions * (r.Attempts[0].N - 1)
	if s.displaced && r.Attempts[0].SavedStep == 0 {
		s.lost = s.stopped - s.started
	}
	return s
}

// addReleaseTimes accounts for the GPU time that was charged after the attempts were ordered to stop. It goes to the
// displaced attempts, which saved in that time, or else to all attempts.
func addReleaseTimes(r *gang.Record, spans []span, now int64) {
	unexplained := r.GPUMillis
	anyDisplaced := slices.ContainsFunc(spans, func(s span) bool { return s.displaced })
	var gpus int64
	for _, s := range spans {
		unexplained -= s.gpuMillis()
		if s.displaced == anyDisplaced {
			gpus += int64(s.gpus)
		}
	}
	for i := range spans {
		s := &spans[i]
		if unexplained <= 0 || s.displaced != anyDisplaced {
			continue
		}
		limit := now
		if i+1 < len(spans) {
			limit = spans[i+1].placed
		}
		s.released = max(s.stopped, min(s.stopped+unexplained/gpus, limit))
	}
}
