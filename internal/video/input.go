package video

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Input is what a Desk is told.
type Input interface{ input() }

type (
	// Create asks for a video. Its record has all that does not depend on others.
	Create struct {
		Record Record
		// Again: the client says that it asked before, and heard no answer.
		Again bool
		// Keyless is set if the request has no idempotency key.
		Keyless bool
		// OverBudget, if set, says which budget the tenant has used up.
		OverBudget string
		Reply      int
	}
	// Cancel and Delete ask for the end of a video, or for it to be forgotten.
	Cancel struct {
		ID    ID
		Reply int
	}
	Delete struct {
		ID    ID
		Reply int
	}
	// Reviewed answers Review. Err says that moderation cannot tell now.
	Reviewed struct {
		ID      ID
		Verdict Verdict
		Err     error
	}
	// Started answers StartGang: the gang as it was accepted, or why it was not.
	Started struct {
		ID  ID
		Err error
	}
	// Stopped answers StopGang. Err wraps gang.ErrNotFound where there is no such gang.
	Stopped struct {
		ID  ID
		Err error
	}
	// GangSeen is how the gang of a video stands.
	GangSeen struct {
		ID     ID
		Status gang.Status
	}
	// GangGone says that there is no gang of a video, which may have been true a moment ago only.
	GangGone struct{ ID ID }
	// Inspected answers Inspect. Failure says that the video is no good, Err that it could not be
	// looked at now.
	Inspected struct {
		ID       ID
		Files    Files
		Verdict  Verdict
		Failure  *Failure
		Warnings []Warning
		Err      error
	}
	// Published answers Publish, Erased Erase, and Archived Archive.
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
	// Register adds an endpoint, or changes one of the same ID; Unregister removes one.
	Register struct {
		Endpoint Endpoint
		Reply    int
	}
	Unregister struct {
		ID    string
		Reply int
	}
	// Sent answers Send; Resend sends a delivery again, whatever became of it.
	Sent struct {
		ID     string
		Result SendResult
	}
	Resend struct {
		ID    string
		Reply int
	}
	// Tick tells the time.
	Tick struct{}
)

func (Create) input()     {}
func (Cancel) input()     {}
func (Delete) input()     {}
func (Reviewed) input()   {}
func (Started) input()    {}
func (Stopped) input()    {}
func (GangSeen) input()   {}
func (GangGone) input()   {}
func (Inspected) input()  {}
func (Published) input()  {}
func (Erased) input()     {}
func (Archived) input()   {}
func (Register) input()   {}
func (Unregister) input() {}
func (Sent) input()       {}
func (Resend) input()     {}
func (Tick) input()       {}

// Action is what is to be done once the changes before it are durable. All but answers may be
// done more than once.
type Action interface{ action() }

type (
	// Answer is for who waits under that number.
	Answer struct {
		Reply int
		Video View
		// Replayed: the video was there already, or its end ordered.
		Replayed bool
		// Allowance is what is left to its tenant, after a request for a video.
		Allowance Allowance
		Err       error
	}
	// Review has moderation look at what a video is asked for with.
	Review struct {
		ID      ID
		Tenant  string
		Request Request
	}
	// StartGang submits a gang, if there is none with its ID. StopGang cancels one.
	StartGang struct {
		ID   ID
		Spec gang.Spec
		// Accepted is when the video was: a gang that was before is of another video, whose key was
		// used again.
		Accepted int64
	}
	StopGang struct{ ID ID }
	// Inspect has a video looked at whose gang has succeeded.
	Inspect struct {
		ID     ID
		Tenant string
		Plan   Plan
		Made   Files
		// Node rendered it; it is empty after a failover.
		Node   string
		Expiry int64
		Seq    uint64
		// Warnings are those of its generation.
		Warnings []Warning
	}
	// Publish makes a video readable for good.
	Publish struct {
		ID    ID
		Files Files
	}
	// Erase removes all files of a video, and what the archive may have of it. Late publications are
	// kept out until Forget.
	Erase struct {
		ID ID
		// Logs is nil unless the video was deleted: those of a failed one explain the failure.
		Logs *Lifetime
	}
	// Forget also removes the logs that keepers uploaded after Erase.
	Forget struct {
		ID   ID
		Logs *Lifetime
	}
	// Archive keeps a video that Consul is to have no longer. Of a deleted one, it keeps only the idempotency key.
	Archive struct{ Record Record }
	// Send delivers an event.
	Send struct {
		Delivery Delivery
		// URL and Secrets are the endpoint's.
		URL     string
		Secrets []string
	}
	// Changed: who follows the video has something to see.
	Changed struct{ ID ID }
	// Fault is what should never happen.
	Fault struct{ Err error }
	// Note is for the log.
	Note struct {
		Text string
		Args []any
	}
)

func (Answer) action()    {}
func (Review) action()    {}
func (StartGang) action() {}
func (StopGang) action()  {}
func (Inspect) action()   {}
func (Publish) action()   {}
func (Erase) action()     {}
func (Forget) action()    {}
func (Archive) action()   {}
func (Send) action()      {}
func (Changed) action()   {}
func (Fault) action()     {}
func (Note) action()      {}

// Effects are what follows from a step: first the batches, in order, then the actions.
type Effects struct {
	Batches []gang.Batch
	Actions []Action
}

// View is a video as it stands.
type View struct {
	Record
	// Step of Steps are done in the present attempt.
	Step, Steps int
	// Updated grows with each change, also over terms: it is in Unix milliseconds, or a little
	// more.
	Updated int64
}

// SendResult is what became of one attempt to deliver.
type SendResult struct {
	Delivered bool
	// Gone: the endpoint wants nothing any more. Never: no attempt can succeed.
	Gone, Never bool
	// Busy: it was not sent, as enough others are on their way there.
	Busy bool
	// Status is that of HTTP; 0 where there was no answer.
	Status     int
	RetryAfter time.Duration
	Err        string
}
