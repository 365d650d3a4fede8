package machine

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/contact"
)

// watchdog decides what a lane does without a leader. Normally the lane keeps running. The exception is a run that
// can write shared storage, which the leader may restart elsewhere. Such a run is paused after lost_after, until a
// leader resumes it.
type watchdog struct {
	clock   *clock
	out     *outbox
	status  *status
	contact *contact.Contact
	closer  *closer
}

// renew renews the lease. It has no effect on a lane that was never admitted.
func (w *watchdog) renew(millis uint32, term gang.Sealed) {
	if w.status.wasAdmitted() {
		w.contact.Renew(w.clock.Now(), millis, term)
	}
}

// handleAdmitted applies the lease and the run time limit of an admission. If the admission ends a pause, it returns
// the events that were postponed.
func (w *watchdog) handleAdmitted(a *linkpb.Admitted) (postponed []Event) {
	r := w.status.current()
	if r != nil && a != nil && a.MaxRunMillis != nil {
		r.setMaxRun(time.Duration(a.GetMaxRunMillis()) * time.Millisecond)
	}
	if r != nil && !w.contact.Confirmed() {
		r.worker.restartWait(w.clock.Now()) // member 0 may also have to reconnect
	}
	w.contact.MarkAdmitted()
	w.renew(a.GetLeaseMillis(), w.contact.Term())

	if w.status.isPaused() && a.GetResume() {
		return w.resume(r)
	}
	return nil
}

// leaseEnd returns when the lane is paused or killed for lack of contact, or the zero time if it never is. A run with
// a writable volume must stop before the leader starts its successor, so a follower's renewals do not count for it.
func (w *watchdog) leaseEnd() time.Time {
	if !w.status.wasAdmitted() || !w.status.writesSharedStorage() || !w.status.isWorking() {
		return time.Time{}
	}
	return w.contact.LeaderRenewedAt().Add(w.contact.LostAfter(w.status.current().order))
}

func (w *watchdog) handleLeaseExpired() {
	r := w.status.current()
	if r.isInProgress() && r.lostPeers.isEmpty() { // any other run is already ending, so a pause would save no work
		w.pause(r)
		return
	}
	w.fail("no contact with gangd's leader for %v (lost_after), and the gang has a writable volume", w.contact.LostAfter(r.order))
}

func (w *watchdog) fail(format string, args ...any) {
	w.closer.fail(closeDetails{outcome: linkpb.Outcome_OUTCOME_LEASE_EXPIRED, reason: fmt.Sprintf(format, args...)})
}

func (w *watchdog) pause(r *run) {
	now := w.clock.Now()
	why := fmt.Sprintf("no contact with gangd's leader for %v (lost_after, at least 15s), and the gang can write shared storage",
		w.contact.LostAfter(r.order))
	r.freeze(now)
	w.out.do(Pause{Run: r.order, Reason: why, At: now})
	r.saves.cancelUploads() // the unchanging files of frozen ranks would look like a complete save
	w.out.send(r.pause.report)
	w.out.emit("Paused: %s", why)
}

func (w *watchdog) resume(r *run) (postponed []Event) {
	ended := r.thaw()
	after := ended.duration(w.clock.Now()).Round(time.Second)
	w.out.do(Resume{after})
	w.out.emit("Resumed after %v", after)
	return ended.postponedEvents()
}

func (w *watchdog) lockHeld(e LockHeld) {
	if w.status.isPaused() {
		w.status.current().pause.lockHeld(e)
	}
}

// releaseLock kills paused ranks that hold a file lock.
func (w *watchdog) releaseLock(r *run) {
	silence := w.contact.LostAfter(r.order) + r.pause.duration(w.clock.Now())
	w.fail("no contact with gangd's leader for %v, and the paused ranks' lock on %s could block the next attempt",
		silence.Round(time.Second), r.pause.lockPath())
}

func (w *watchdog) handlePauseFailed(err error) {
	w.fail("failed to pause or resume the gang, which can write shared storage, during an outage of gangd: %v", err)
}

// maxRunEnd returns when the keeper enforces max_run, or the zero time if it never does. It waits for the lease to
// expire, because a leader would save a checkpoint first.
func (w *watchdog) maxRunEnd(r *run) time.Time {
	end := r.maxRunEnd()
	if end.IsZero() || r.hasAllResults() {
		return time.Time{}
	}
	if leaseEnd := w.contact.LeaseExpiresAt(); leaseEnd.After(end) {
		return leaseEnd
	}
	return end
}
