package video

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Input is a request, an action's result or an observation that is passed to [StateMachine.Step].
type Input interface{ input() }

type (
	// Create requests a video. The caller fills in the fields of Record that do not depend on other videos.
	Create struct {
		Record Record
		// Retry is set if the client marked the request as a retry of one that got no response.
		Retry bool
		// Keyless is set if the request has no idempotency key.
		Keyless bool
		// OverBudget, if set, names the budget that the tenant has used up.
		OverBudget string
		ReplyID    int
	}
	// Cancel stops an unfinished video. Delete stops it too, and also removes the video and its files.
	Cancel struct {
		ID      ID
		ReplyID int
	}
	Delete struct {
		ID      ID
		ReplyID int
	}
	// Reviewed is the result of Review. Err is set if there is no verdict yet.
	Reviewed struct {
		ID      ID
		Verdict Verdict
		Err     error
	}
	// Started is the result of StartGang. Err is nil if the scheduler has the gang.
	Started struct {
		ID   ID
		Gang gang.ID
		Err  error
	}
	// Stopped is the result of StopGang. Err wraps gang.ErrNotFound if the gang does not exist.
	Stopped struct {
		ID   ID
		Gang gang.ID
		Err  error
	}
	// GangUpdated reports the current status of a video's gang.
	GangUpdated struct {
		ID     ID
		Status ganginfo.Status
	}
	// GangMissing reports that a video's gang was not found. The observation may already be stale.
	GangMissing struct {
		ID   ID
		Gang gang.ID
	}
	// Inspected is the result of Inspect. Failure is set if the output is invalid, and Err if it could not be checked
	// and the action should be retried.
	Inspected struct {
		ID       ID
		Files    Files
		Verdict  Verdict
		Failure  *Failure
		Warnings []Warning
		Err      error
	}
	// Published, Erased and Archived are the results of Publish, Erase and Archive.
	Published struct {
		ID  ID
		Err error
	}
	Erased struct {
		ID  ID
		Err error
	}
	Archived struct {
		ID  ID
		Err error
	}
	// Register adds an endpoint, or updates the one with the same ID. Unregister removes an endpoint.
	Register struct {
		Endpoint Endpoint
		ReplyID  int
	}
	Unregister struct {
		ID      string
		ReplyID int
	}
	// Sent is the result of Send. Resend requests another attempt at a delivery, whatever its outcome so far.
	Sent struct {
		ID     string
		Result SendResult
	}
	Resend struct {
		ID      string
		ReplyID int
	}
	// Tick makes the state machine handle the timers that are due.
	Tick struct{}
)

func (Create) input()      {}
func (Cancel) input()      {}
func (Delete) input()      {}
func (Reviewed) input()    {}
func (Started) input()     {}
func (Stopped) input()     {}
func (GangUpdated) input() {}
func (GangMissing) input() {}
func (Inspected) input()   {}
func (Published) input()   {}
func (Erased) input()      {}
func (Archived) input()    {}
func (Register) input()    {}
func (Unregister) input()  {}
func (Sent) input()        {}
func (Resend) input()      {}
func (Tick) input()        {}

// Action is a side effect that the caller performs once the step's batches are committed. Every action except
// Response may be performed more than once.
type Action interface{ action() }

type (
	// Response is the reply to the request with the same ReplyID.
	Response struct {
		ReplyID int
		Video   View
		// Replayed is set if an earlier request had already created or cancelled the video.
		Replayed bool
		// Allowance is the tenant's remaining rate limit. It is set only in response to Create.
		Allowance Allowance
		Err       error
	}
	// Review moderates a request's text and images.
	Review struct {
		ID      ID
		Tenant  string
		Request Request
	}
	// StartGang submits a video's gang, unless a gang with its ID exists. StopGang cancels the gang.
	StartGang struct {
		ID   ID
		Gang gang.ID
		Spec gang.Spec
		// Accepted is when the video was accepted. An older gang with the same ID belongs to a deleted video that had
		// the same idempotency key.
		Accepted int64
	}
	StopGang struct {
		ID   ID
		Gang gang.ID
	}
	// RenderTests creates a round of test videos on a rollout's candidate.
	RenderTests struct {
		// Model is the video model, and Candidate the version of its weights.
		Model     string
		Candidate gang.Pin
		// Round tells the rounds of one rollout apart.
		Round int
		// Rollout becomes each video's Record.Rollout.
		Rollout Rollout
	}
	// Inspect validates and moderates the output of a gang that has succeeded.
	Inspect struct {
		ID     ID
		Gang   gang.ID
		Tenant string
		Plan   Plan
		Output Files
		// Node is the node that rendered the video. It is empty after a failover.
		Node   string
		Expiry int64
		Seq    uint64
		// Warnings holds the warnings that rendering produced.
		Warnings []Warning
	}
	// Publish writes the video's manifest, which makes its files final and downloadable.
	Publish struct {
		ID    ID
		Gang  gang.ID
		Files Files
	}
	// Erase removes a video's files and any archived copy of its record. It blocks late publications until Purge.
	Erase struct {
		ID ID
		// Logs locates the gang's logs, which are removed too. It is nil unless the video was deleted, because the
		// logs of a failed video explain the failure.
		Logs *Lifetime
	}
	// Purge removes the last traces of a deleted video: its manifest, and any logs that keepers uploaded after Erase.
	Purge struct {
		ID   ID
		Logs *Lifetime
	}
	// Archive stores a video in the archive, so that it can be removed from Consul. For a deleted video, it stores
	// only the idempotency key.
	Archive struct{ Record Record }
	// Send makes one attempt to deliver a webhook event.
	Send struct {
		Delivery Delivery
		// URL and Secrets are copied from the endpoint.
		URL     string
		Secrets []string
	}
	// Changed notifies the video's watchers of an update.
	Changed struct{ ID ID }
	// InternalError reports a condition that indicates a bug.
	InternalError struct{ Err error }
	// Log writes a log message. Args holds alternating keys and values.
	Log struct {
		Text string
		Args []any
	}
)

func (Response) action()      {}
func (Review) action()        {}
func (StartGang) action()     {}
func (StopGang) action()      {}
func (RenderTests) action()   {}
func (Inspect) action()       {}
func (Publish) action()       {}
func (Erase) action()         {}
func (Purge) action()         {}
func (Archive) action()       {}
func (Send) action()          {}
func (Changed) action()       {}
func (InternalError) action() {}
func (Log) action()           {}

// Effects is the output of a step. The caller commits the batches in order, and then performs the actions.
type Effects struct {
	Batches []gang.Batch
	Actions []Action
}

// View is a video's record together with its live progress.
type View struct {
	Record
	// Step is the number of steps completed in the current attempt, out of Steps.
	Step, Steps int
	// Updated increases with every change, also across leaders. It is the time of the change in Unix milliseconds, or
	// slightly later.
	Updated int64
}

// SendResult is the outcome of one delivery attempt.
type SendResult struct {
	Delivered bool
	// Gone is set if the endpoint wants no more events. Permanent is set if no retry can succeed.
	Gone, Permanent bool
	// Busy is set if nothing was sent, because too many requests to the host are in flight.
	Busy bool
	// Status is the HTTP status code, or 0 if there was no response.
	Status     int
	RetryAfter time.Duration
	Err        string
}
