package leader

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Store is the durable state, and the lock that lets only one agent write it.
type Store interface {
	// Campaign blocks until this agent holds the lock.
	Campaign(ctx context.Context) (Term, error)
	// Load reads all records below a prefix.
	Load(ctx context.Context, prefix string) ([]recovery.KV, error)
}

// Follower keeps a copy of all records while another agent leads, so that a failover has to read only the latest changes.
type Follower interface {
	// Fill returns once the copy is complete, or ctx ends.
	Fill(ctx context.Context) error
	// Follow keeps the copy up to date until ctx ends.
	Follow(ctx context.Context)
	// Take returns all current records, and discards the copy.
	Take(ctx context.Context) ([]recovery.KV, error)
}

// Term is one period in which this agent holds the leader lock.
type Term interface {
	Fence() gang.Fence
	// SealKey returns the secret that authenticates terms.
	SealKey() gang.SealKey
	// Lost returns a channel that is closed when the lock is lost. The term keeps the lock until then, or until Resign.
	Lost() <-chan struct{}
	// Commit stores batches durably, in order. An error ends the term, and committed is then the number of batches
	// that are known to be stored. With no batches, Commit verifies that this agent still leads.
	Commit(ctx context.Context, batches []gang.Batch) (committed int, err error)
	Resign(ctx context.Context) error
}

// Nomad opens and purges lanes, and reports Nomad's state. Its methods, like those of Publisher and Checkpoints, must
// return soon after ctx ends, because a term is over only when all its calls have returned.
type Nomad interface {
	// CheckTemplate reads and validates a template. The error wraps ErrTemplate if Nomad's response shows that the
	// template is unusable.
	CheckTemplate(ctx context.Context, name string) (msg.Template, error)
	// OpenLane opens a lane, and returns the template version that it was created from. The error wraps ErrTemplate
	// or ErrTemplateVersion if that is the cause.
	OpenLane(ctx context.Context, order msg.OpenLane) (version uint64, err error)
	PurgeLane(ctx context.Context, job string) error
	HoldNode(ctx context.Context, node string) error
	// Watch passes Nomad's nodes and lanes to observe until ctx ends: first the complete lists, and then each change.
	Watch(ctx context.Context, observe func(msg.Input)) error
}

// Nodes sends orders to keepers and driver plugins.
type Nodes interface {
	// Order sends an order. It reports false if the lane's keeper is unreachable; the keeper reports its state when
	// it reconnects.
	Order(a msg.Action) bool
	// Lead announces to the nodes that this agent leads, or no longer leads. When it starts to lead, all keepers and
	// driver plugins report their state again.
	Lead(leads bool, term gang.Sealed)
	// Heard returns the time since the last message from the host of a GPU, and whether the host is known.
	Heard(uuid string) (time.Duration, bool)
}

// Publisher writes manifests, at most once per key. Publish returns the stored manifest. If the key already holds an
// earlier manifest of the same gang, Publish returns that one.
type Publisher interface {
	Publish(ctx context.Context, key string, manifest msg.Manifest) (stored msg.Manifest, err error)
}

// Checkpoints accesses the gang checkpoints in the blob store.
type Checkpoints interface {
	// Find lists up to gang.MaxSaved checkpoints of one run, newest first.
	Find(ctx context.Context, run msg.Run) ([]gang.Saved, error)
	// CommitLocal executes a msg.CommitLocal. Its results are the fields of msg.LocalCommitted.
	CommitLocal(ctx context.Context, a msg.CommitLocal) (missing []int, err error)
	// Verify reads a whole checkpoint. The error wraps msg.ErrCheckpointDamaged if it is missing or corrupt.
	Verify(ctx context.Context, id gang.ID, s gang.Saved) error
	// Drop deletes all checkpoints of a gang except keep, which may be nil.
	Drop(ctx context.Context, id gang.ID, keep *gang.FinalCheckpoint) error
}

// Archive stores ended gangs after they are deleted from Consul.
type Archive interface {
	// Keep archives a gang, and returns once it is durable. It is idempotent.
	Keep(ctx context.Context, g ganginfo.Status) error
	// Find returns an archived gang. For an array, it returns the tenant and indexes, with the ID of the first
	// element. The error wraps gang.ErrNotFound if neither exists.
	Find(ctx context.Context, id gang.ID) (ganginfo.Status, error)
	// Submitted returns the recently ended gangs whose gang.Submission.Key is key. For an array, it returns only the
	// first element.
	Submitted(ctx context.Context, key string) ([]gang.ID, error)
	// Redact removes a gang's parameters, inputs and messages, if it is archived.
	Redact(ctx context.Context, id gang.ID) error
}

// Recorder records the engine's events and decisions. It is called on the loop's goroutine, and must not block.
type Recorder interface {
	// Begin starts a self-contained part of the recording, with the rules and the state before the next event.
	Begin(scheduler.Config, scheduler.Snapshot)
	// WantsBeginning reports whether the recorder needs a call to Begin, for example because its file is full.
	WantsBeginning() bool
	Record(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error)
}
