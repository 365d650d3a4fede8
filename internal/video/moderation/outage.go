package moderation

import (
	"sync"
	"time"

	"github.com/gangd/gangd/internal/video"
)

const (
	// failuresPerOutage is the number of consecutive failures that make an outage.
	failuresPerOutage = 3
	// outageMemory is how long a failure is remembered. It exceeds the time between the retries of a waiting video.
	outageMemory = 2 * time.Minute
)

// failureStreak tracks the current run of consecutive failed requests.
type failureStreak struct {
	mu          sync.Mutex
	count       int
	first, last time.Time
	err         error
}

// record records the result of a request. If the classifier refuses an input, that counts as a failure only if gangd
// generated the input. Otherwise, a user could fake an outage.
func (f *failureStreak) record(err error, generatedInput bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil || time.Since(f.last) > outageMemory {
		f.count = 0
	}
	if err == nil || asRequestError(err).ignoredByBreaker && !generatedInput {
		return
	}
	f.count++
	f.last = time.Now()
	f.err = err
	if f.count == 1 {
		f.first = f.last
	}
}

func (f *failureStreak) outage() video.Outage {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count < failuresPerOutage || time.Since(f.last) > outageMemory {
		return video.Outage{}
	}
	return video.Outage{For: time.Since(f.first), Cause: f.err.Error()}
}

// Outage returns the classifier's current outage, if any.
func (r *Reviewer) Outage() video.Outage {
	if r.config.Classifier == nil {
		return video.Outage{}
	}
	return r.config.Classifier.outage()
}

// outage returns the longer of two outages: one of all requests, and one of only the requests for frames. Frames can
// fail while prompts pass.
func (c *Classifier) outage() video.Outage {
	all, frames := c.failures.outage(), c.frameFailures.outage()
	if frames.Cause != "" && frames.For >= all.For {
		return frames
	}
	return all
}
