package gang

import "math"

// Work is the interval in which an attempt advances its gang, in Unix milliseconds. It begins once all members have
// started and restored their checkpoint, and ends when the attempt is ordered to stop. Before and after it, the attempt
// holds its GPUs only to load or to stop. The zero value is an attempt that has done no work.
type Work struct{ From, Until int64 }

// unended is the Until of work that continues.
const unended = math.MaxInt64

// Ongoing reports whether the work has begun and not ended.
func (w Work) Ongoing() bool { return w.Until == unended }

// Overlap returns how many milliseconds of the work lie between from and until.
func (w Work) Overlap(from, until int64) int64 {
	return max(0, min(w.Until, until)-max(w.From, from))
}

// Work returns the work of an attempt. It returns false if the record no longer has that attempt.
func (r *Record) Work(attempt int) (Work, bool) {
	for i := range r.Attempts {
		if a := &r.Attempts[i]; a.N == attempt {
			return workBetween(a.Started, a.Restored, a.Ended), true
		}
	}
	switch {
	case attempt != r.Attempt || !r.State.Placed():
		return Work{}, false
	case r.Times.Restoring:
		return Work{}, true
	}
	return workBetween(r.Times.Started, r.Times.Restored, unended), true
}

func workBetween(started, restored, ended int64) Work {
	if started == 0 {
		return Work{}
	}
	return Work{From: max(started, restored), Until: ended}
}

// Loss is work on some GPUs that has to be repeated.
type Loss struct {
	GPUs int
	Work
}

// Losses returns what the current attempt has done since its last checkpoint, once it has ended. Members that released
// their GPUs early count only until the first of them did. The result is an upper bound for a program that keeps
// its own checkpoints, because the record has none of them.
func (r *Record) Losses() (losses []Loss) {
	unsaved, _ := r.Work(r.Attempt)
	if unsaved.Ongoing() {
		return nil
	}
	if saved := r.NewestCheckpoint(); saved != nil {
		unsaved.From = max(unsaved.From, saved.At)
	}
	stayed := Loss{GPUs: r.Members.GPUs() - r.Times.ReleasedGPUs, Work: unsaved}
	left := Loss{GPUs: r.Times.ReleasedGPUs, Work: Work{From: unsaved.From, Until: min(unsaved.Until, r.Times.Released)}}
	for _, loss := range []Loss{stayed, left} {
		if loss.GPUs > 0 && loss.From < loss.Until {
			losses = append(losses, loss)
		}
	}
	return losses
}
