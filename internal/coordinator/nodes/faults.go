package nodes

import "time"

const (
	// FaultTTL is how long a fault makes placement prefer other GPUs.
	FaultTTL = 24 * time.Hour
	// maxFaults limits the faults that are kept. Beyond it, the oldest are dropped.
	maxFaults = 1 << 16
)

// faultLog counts the faults that this leader has seen on each GPU within FaultTTL, such as a GPU becoming unhealthy
// or its member being lost. It is not stored, so a new leader starts from zero.
type faultLog struct {
	entries []fault // oldest first
	counts  map[string]int
}

type fault struct {
	uuid string
	at   time.Time
}

func (f *faultLog) add(uuid string, at time.Time) {
	if f.counts == nil {
		f.counts = make(map[string]int)
	}
	if len(f.entries) == maxFaults {
		f.dropOldest()
	}
	f.entries = append(f.entries, fault{uuid, at})
	f.counts[uuid]++
}

// count returns the number of recent faults of a GPU.
func (f *faultLog) count(uuid string) int { return f.counts[uuid] }

// expire drops the faults that are older than FaultTTL, and returns their GPUs.
func (f *faultLog) expire(now time.Time) (uuids []string) {
	for len(f.entries) > 0 && now.Sub(f.entries[0].at) >= FaultTTL {
		uuids = append(uuids, f.entries[0].uuid)
		f.dropOldest()
	}
	return uuids
}

func (f *faultLog) dropOldest() {
	uuid := f.entries[0].uuid
	f.entries = f.entries[1:]
	f.counts[uuid]--
	if f.counts[uuid] == 0 {
		delete(f.counts, uuid)
	}
}

// AddFaults counts one fault against each GPU, so that placement prefers others.
func (r *Registry) AddFaults(uuids []string) {
	for _, u := range uuids {
		r.faults.add(u, r.hooks.Now())
	}
	r.Refresh(uuids)
}

// ExpireFaults drops the faults that are older than FaultTTL.
func (r *Registry) ExpireFaults() { r.Refresh(r.faults.expire(r.hooks.Now())) }
