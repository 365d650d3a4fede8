package machine

import (
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// admitTimeout is how long a lane waits to be admitted.
const admitTimeout = 30 * time.Second

// admitTogetherTimeout replaces admitTimeout with load_together, because gangd admits no member before Nomad has
// started member 0.
const admitTogetherTimeout = 15 * time.Minute

// status owns the lane's state, the gang that it is prepared for, and its current run.
type status struct {
	settings *settings

	state   linkpb.LaneState
	admitBy time.Time
	// loadingSince is when ready_timeout started. It is zero until the lane is admitted.
	loadingSince  time.Time
	openedFor     *linkpb.Run // nil until the lane is admitted; its rank numbers count processes
	run           *run
	latestAttempt runner.Attempt // the latest attempt that was started
	submission    string         // the submission of latestAttempt
	writesVolume  bool
}

func (s *status) laneState() linkpb.LaneState { return s.state }

func (s *status) isNew() bool { return s.state == linkpb.LaneState_LANE_STATE_NEW }

func (s *status) isLoading() bool { return s.state == linkpb.LaneState_LANE_STATE_LOADING }

func (s *status) isIdle() bool { return s.state == linkpb.LaneState_LANE_STATE_IDLE }

func (s *status) isBusy() bool { return s.state == linkpb.LaneState_LANE_STATE_BUSY }

func (s *status) isClosing() bool { return s.state == linkpb.LaneState_LANE_STATE_CLOSING }

func (s *status) wasAdmitted() bool { return !s.loadingSince.IsZero() }

func (s *status) admitDeadline() time.Time { return s.admitBy }

func (s *status) readyDeadline() time.Time { return s.loadingSince.Add(s.settings.readyTimeout) }

func (s *status) loadTime(now time.Time) time.Duration { return now.Sub(s.loadingSince) }

// preparedFor returns the run that the lane was opened, reused or switched for.
func (s *status) preparedFor() *linkpb.Run { return s.openedFor }

func (s *status) lastAttempt() runner.Attempt { return s.latestAttempt }

func (s *status) hasRunBefore() bool { return s.latestAttempt != runner.Attempt{} }

// writesSharedStorage reports whether the template, or any run so far, has a writable volume.
func (s *status) writesSharedStorage() bool { return s.writesVolume }

// current returns the run, or nil. A closing lane keeps its run until its processes are gone.
func (s *status) current() *run { return s.run }

// find returns the current run if it belongs to the given attempt, and otherwise nil.
func (s *status) find(a runner.Attempt) *run {
	if s.run == nil || s.run.attempt() != a {
		return nil
	}
	return s.run
}

// findLive is like find, but returns nil if the lane is closing.
func (s *status) findLive(a runner.Attempt) *run {
	if s.isClosing() {
		return nil
	}
	return s.find(a)
}

// isLive reports whether a run has not ended, and the lane is not closing.
func (s *status) isLive(r *run) bool { return s.run == r && !s.isClosing() }

// isWorking reports whether ranks are busy with a run.
func (s *status) isWorking() bool { return s.run != nil && !s.run.hasAllResults() }

// isPaused reports whether the ranks are frozen, and can still be resumed.
func (s *status) isPaused() bool { return s.run != nil && s.run.isFrozen() && !s.isClosing() }

// resetsAfterRun reports whether the lane is reset after its run. That is necessary after a gang with overrides,
// because they apply to the whole lane.
func (s *status) resetsAfterRun() bool {
	return s.settings.resettable && len(s.openedFor.GetOverrides()) > 0
}

// isVacant reports whether the lane has been reset. The leader then admits it again for the next
// gang, which starts as in a new lane.
func (s *status) isVacant() bool { return s.resetsAfterRun() && s.isIdle() && s.hasRunBefore() }

// admit starts the preparation of a new or vacant lane.
func (s *status) admit(now time.Time, openedFor *linkpb.Run) {
	s.prepareFor(openedFor)
	s.loadingSince = now
	s.latestAttempt = runner.Attempt{}
	s.submission = ""
}

// prepareFor records the run that the lane is prepared for. The rank numbers in next count GPUs.
func (s *status) prepareFor(next *linkpb.Run) {
	s.state = linkpb.LaneState_LANE_STATE_LOADING
	s.openedFor = toProcessRanks(next, s.settings.gpusPerRank)
}

// restartReadyTimeout has no effect unless the lane is loading.
func (s *status) restartReadyTimeout(now time.Time) {
	if s.isLoading() {
		s.loadingSince = now
	}
}

func (s *status) setIdle() { s.state = linkpb.LaneState_LANE_STATE_IDLE }

func (s *status) setClosing() { s.state = linkpb.LaneState_LANE_STATE_CLOSING }

func (s *status) beginRun(r *run) {
	s.state = linkpb.LaneState_LANE_STATE_BUSY
	s.run = r
	s.latestAttempt = r.attempt()
	s.submission = r.order.GetSubmission()
	s.writesVolume = s.writesVolume || r.order.GetWritesVolume()
}

// adoptCancelled sets the current run to one that never started, so that its end is reported when the lane has closed.
func (s *status) adoptCancelled(r *run) { s.run = r }

// endRun makes the lane idle, unless it is closing.
func (s *status) endRun() {
	s.run = nil
	if !s.isClosing() {
		s.setIdle()
	}
}

// hello returns the lane's part of the first message of a stream.
func (s *status) hello() *linkpb.Admit {
	hello := &linkpb.Admit{
		State:             s.state,
		WritesVolume:      s.writesVolume,
		Submission:        s.submission,
		StopTimeoutMillis: uint32(s.settings.stopTimeout.Milliseconds()),
	}
	if s.run != nil || s.isIdle() {
		hello.Gang = s.latestAttempt.Gang
		hello.Attempt = uint32(s.latestAttempt.Number)
	}
	return hello
}
