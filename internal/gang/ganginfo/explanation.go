package ganginfo

import "github.com/gangd/gangd/gangd/client"

// Explanation is a gang's status with its forecast, as shown by `gangd explain`.
type Explanation struct {
	Status
	// Waiting is the number of pending gangs. Ahead has the first MaxAhead of the gangs that precede this one in the queue.
	Waiting int            `json:"waiting,omitempty"`
	Ahead   []client.Ahead `json:"ahead,omitempty"`
	// Starts is the expected start of a queued gang, and Ends the expected end of a queued or
	// running one. Both are Unix milliseconds, or 0 if unknown.
	Starts int64 `json:"starts,omitempty"`
	Ends   int64 `json:"ends,omitempty"`
	// Protected is the time until which gangs of other models cannot preempt this placed gang, in Unix milliseconds.
	// It is 0 once that time has passed, and while the gang's first step is overdue.
	Protected int64 `json:"protected,omitempty"`
	// ModelLocation is set only for a queued gang.
	ModelLocation *client.ModelLocation `json:"model_location,omitempty"`
}

// MaxAhead limits Explanation.Ahead.
const MaxAhead = 5
