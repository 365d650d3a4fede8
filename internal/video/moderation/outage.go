package moderation

import (
	"sync"
	"time"

	"github.com/gangd/gangd/internal/video"
)

const (
	// failuresPerOutage in a row are an outage.
	failuresPerOutage = 3
	// outageMemory exceeds the time between the retries of a waiting video.
	outageMemory = 2 * time.Minute
)

// failures is the current run of failed requests.
type failures struct {
	mu          sync.Mutex
	count       int
	first, last time.Time
	err         error
}

// record notes the result of a request. Refusals count only if gangd made the input, or a user could feign an outage.
func (f *failures) record(err error, ownInput bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil || time.Since(f.last) > outageMemory {
		f.count = 0
	}
	if err == nil || faultOf(err).excused && !ownInput {
		return
	}
	f.count, f.last, f.err = f.count+1, time.Now(), err
	if f.count == 1 {
		f.first = f.last
	}
}

func (f *failures) outage() video.Outage {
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

// outage is the longer of those for all requests and for frames, which can fail while prompts pass.
func (c *Classifier) outage() video.Outage {
	all, frames := c.failures.outage(), c.frameFailures.outage()
	if frames.Cause != "" && frames.For >= all.For {
		return frames
	}
	return all
}
