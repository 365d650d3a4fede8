package gang

import "time"

const (
	// DefaultStopTimeout is enough to upload 200 GB at 60 MB/s.
	DefaultStopTimeout = time.Hour
)

// StopAction is what happens to a gang after the last save that its user requested.
type StopAction string

// The actions.
const (
	StopPause  StopAction = "pause"  // the gang is requeued and held
	StopCancel StopAction = "cancel" // the gang is cancelled
)

// StopOptions are the parameters of a pause, or of a cancel with a last save.
type StopOptions struct {
	Action StopAction
	// Force stops the gang even if it does not save. Without Force, a gang that has not saved within Timeout keeps running.
	Force bool
	// Timeout limits the wait for the last save. Zero selects DefaultStopTimeout.
	Timeout time.Duration
}

// PendingStop is an accepted request to stop after a last save. The zero value means none.
type PendingStop struct {
	Action StopAction `json:"action"`
	Force  bool       `json:"force,omitempty"`
	// A checkpoint counts as the last save only if it is no older than Since. Since and Deadline are in Unix milliseconds.
	Since    int64 `json:"since_ms"`
	Deadline int64 `json:"deadline_ms"`
}
