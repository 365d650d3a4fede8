package gang

import "time"

// UnlimitedWait is the value of a tier's lost_writer_wait that means no limit. It is 100 years, because the
// recordings of the scheduler's inputs cannot encode a longer duration.
const UnlimitedWait = 100 * 365 * 24 * time.Hour

// LostWriter is a lane that was declared lost while its node may still have had unflushed writes to a file server. It
// delays the restart of its own gang, and only in a tier that sets lost_writer_wait.
type LostWriter struct {
	Lane     LaneID `json:"lane"`
	Node     string `json:"node,omitempty"`
	NodeName string `json:"node_name"`
	// UUIDs are the UUIDs of up to two of the lane's GPUs. They identify the host if its node ID changes. The second
	// one still does so if the first GPU is replaced.
	UUIDs []string `json:"uuids"`
	// Since is when the lane was declared lost, in Unix milliseconds. It is 0 in the records of release 0.4.
	Since int64 `json:"since,omitempty"`
}

// Expired reports whether a wait with the given limit is over.
func (w LostWriter) Expired(now time.Time, limit time.Duration) bool {
	if limit == UnlimitedWait {
		return false
	}
	return limit == 0 || now.Sub(time.UnixMilli(w.Since)) >= limit
}
