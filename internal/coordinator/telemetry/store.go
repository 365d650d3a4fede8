// Package telemetry keeps the GPU samples that nodes report, and detects gangs that leave their
// GPUs idle. Samples are never stored, and the scheduler does not see them.
package telemetry

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// staleAfter is the age at which a report is stale. It allows two samples to be lost.
	staleAfter = 3*gang.SampleInterval + maxDelay
	// maxDelay is the longest gap between two samples that still count as consecutive.
	maxDelay = 5 * time.Second
)

// Report is one round of samples from a host.
type Report struct {
	// UUIDs are all GPUs of the host. GPUs has their samples in the same order, with nil for a GPU that did not respond.
	UUIDs []string
	GPUs  []*client.Telemetry
	// Window is the period, up to now, that the utilization covers. It is 0 in a plugin's first report.
	Window time.Duration
}

// Of returns the sample of a GPU, or nil.
func (r *Report) Of(uuid string) *client.Telemetry {
	if i := slices.Index(r.UUIDs, uuid); i >= 0 {
		return r.GPUs[i]
	}
	return nil
}

// Within reports whether the samples, received at now, cover only time after since. Other samples may show the work
// of the GPUs' previous gang.
func (r *Report) Within(since, now time.Time) bool {
	return r.Window > 0 && r.Window < staleAfter && !now.Add(-r.Window).Before(since)
}

// Host is the latest report of a host.
type Host struct {
	Report
	Received time.Time
	Total    *client.Telemetry
}

// Store holds the latest report of each host. The zero value is empty.
type Store struct {
	byUUID  map[string]*Host
	sweepAt time.Time
}

// Put replaces a host's report.
func (s *Store) Put(now time.Time, r Report) {
	if s.byUUID == nil {
		s.byUUID = make(map[string]*Host)
	}
	var sum Sum
	for _, sample := range r.GPUs {
		sum.Add(sample)
	}
	host := &Host{r, now, sum.Total()}
	for _, uuid := range r.UUIDs {
		s.byUUID[uuid] = host
	}
	if now.After(s.sweepAt) {
		s.sweepAt = now.Add(10 * time.Minute)
		maps.DeleteFunc(s.byUUID, func(_ string, h *Host) bool { return stale(h.Received, now) })
	}
}

// Host returns the current report of the host with this GPU, or nil.
func (s *Store) Host(now time.Time, uuid string) *Host {
	if h := s.byUUID[uuid]; h != nil && !stale(h.Received, now) {
		return h
	}
	return nil
}

func stale(received, now time.Time) bool { return now.Sub(received) > staleAfter }
