package telemetry

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Sample is the part of a Report that concerns one member of a gang.
type Sample struct {
	Total *client.Telemetry
	// Time is the measured and busy GPU time that the sample covers.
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

// minLoadMiB is how far a member's GPU memory must exceed its previous peak for the member to count as loading. A
// member that is loading is not idle.
const minLoadMiB = 64

type member struct {
	latest   Sample
	received time.Time
	// idle is how long the member has been idle since the gang was last active. Windows in which the gang was excused
	// do not count.
	idle    time.Duration
	peakMiB int
	done    bool
}

// recordMemory records the memory in use, and reports whether it has reached a new peak.
func (m *member) recordMemory(t *client.Telemetry) bool {
	if t == nil || t.MemoryMiB == nil || *t.MemoryMiB < m.peakMiB+minLoadMiB {
		return false
	}
	m.peakMiB = *t.MemoryMiB
	return true
}
