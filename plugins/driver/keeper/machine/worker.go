package machine

import "time"

// worker holds the exits that a member other than member 0 withholds while it waits for member 0.
//
// If the gang ends with member 0, a rank's failure is withheld. A coordinating process on member 0 often disconnects
// its workers before it exits, which makes them fail. Only waiting distinguishes such a failure from a crash in
// mid-run.
//
// If member 0 runs mpirun, a rank's success is withheld, because mpirun may still start processes here.
type worker struct {
	failure      *Exited   // the first failure, until it is reported
	waitingSince time.Time // when the wait for that failure started
	// stopGrace is set once member 0 has succeeded.
	stopGrace time.Duration

	successes   []int // the local ranks whose success is withheld
	mpirunEnded bool
}

func (w *worker) hasFailure() bool { return w.failure != nil }

func (w *worker) withholdFailure(now time.Time, e Exited) {
	w.failure = &e
	w.waitingSince = now
}

func (w *worker) restartWait(now time.Time) { w.waitingSince = now }

// releaseFailure returns and clears the withheld failure if, at the given time, it has been withheld for at least wait.
func (w *worker) releaseFailure(at time.Time, wait time.Duration) (Exited, bool) {
	if w.failure == nil || at.Sub(w.waitingSince) < wait {
		return Exited{}, false
	}
	e := *w.failure
	w.failure = nil
	return e, true
}

// handleMemberZeroSucceeded drops a withheld failure. Ranks that still run get the grace period to stop.
func (w *worker) handleMemberZeroSucceeded(grace time.Duration) {
	w.failure = nil
	w.stopGrace = grace
}

func (w *worker) grace() time.Duration { return w.stopGrace }

// withholdSuccess withholds a rank's success. It returns false if mpirun has already ended.
func (w *worker) withholdSuccess(local int) bool {
	if w.mpirunEnded {
		return false
	}
	w.successes = append(w.successes, local)
	return true
}

// releaseSuccesses records the end of mpirun, and returns the ranks that have waited for it.
func (w *worker) releaseSuccesses() []int {
	w.mpirunEnded = true
	return w.successes
}
