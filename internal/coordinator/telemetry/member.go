package telemetry

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Sample is the part of a Report that concerns one member of a gang.
type Sample struct {
	Total *client.Telemetry
	// Time is the GPU time that it measures.
	Time   gang.Utilization
	Window time.Duration
	// Idle is true if every GPU reported its utilization, and none ran a kernel.
	Idle bool
}

// For aggregates the samples of a member's GPUs.
func (r *Report) For(uuids []string) Sample {
	s := Sample{Window: r.Window, Idle: true}
	var sum Sum
	for _, uuid := range uuids {
		gpu := r.Of(uuid)
		sum.Add(gpu)
		if gpu == nil || gpu.Percent == nil {
			s.Idle = false
			continue
		}
		millis := r.Window.Milliseconds()
		s.Time = s.Time.Plus(gang.Utilization{MeasuredMillis: millis, BusyMillis: millis * int64(*gpu.Percent) / 100})
		s.Idle = s.Idle && *gpu.Percent == 0
	}
	s.Total = sum.Total()
	return s
}

// minLoadMiB is how much a member's GPU memory must exceed its peak to count as loading.
const minLoadMiB = 64

type member struct {
	latest   Sample
	received time.Time
	// idle is the total of the windows in which the member was idle without an excuse, since the gang was last active.
	idle    time.Duration
	peakMiB int
	done    bool
}

// grew records the memory in use, and reports whether it has reached a new peak.
func (m *member) grew(t *client.Telemetry) bool {
	if t == nil || t.MemoryMiB == nil || *t.MemoryMiB < m.peakMiB+minLoadMiB {
		return false
	}
	m.peakMiB = *t.MemoryMiB
	return true
}
