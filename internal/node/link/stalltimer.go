package link

import (
	"runtime"
	"sync"
	"time"
)

// maxTimerLag is the delay of a timer beyond which its process counts as stalled.
const maxTimerLag = 50 * time.Millisecond

// stallTimer is a timeout for a message. If this process has stalled, the message may be waiting to be read, or may
// not have been requested yet. The timer then waits again for as long as it was late, up to deadAfter in all.
type stallTimer struct {
	expired func()

	mu    sync.Mutex
	timer *time.Timer
	due   time.Time // zero once stopped
	// spare is the longest extension that is left.
	spare time.Duration
}

// startStallTimer returns a timer that calls expired after the timeout.
func startStallTimer(timeout time.Duration, expired func()) *stallTimer {
	t := &stallTimer{expired: expired, due: time.Now().Add(timeout), spare: deadAfter}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(timeout, t.fire)
	return t
}

// Reset starts a new timeout.
func (t *stallTimer) Reset(timeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.due = time.Now().Add(timeout)
	t.spare = deadAfter
	t.timer.Reset(timeout)
}

// Stop cancels the timeout.
func (t *stallTimer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.due = time.Time{}
	t.timer.Stop()
}

func (t *stallTimer) fire() {
	runtime.Gosched() // a timer skips the run queue, so yield to include that queue's delay
	t.mu.Lock()
	defer t.mu.Unlock()
	switch lag := time.Since(t.due); {
	case t.due.IsZero() || lag < 0: // stopped or reset in the meantime
	case lag > maxTimerLag && t.spare > 0:
		extension := min(lag, t.spare)
		t.spare -= extension
		t.due = time.Now().Add(extension)
		t.timer.Reset(extension)
	default:
		t.expired()
	}
}
