package leader

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Store is the durable state, and the lock that makes one agent its writer.
type Store interface {
	// Campaign blocks until this agent leads.
	Campaign(ctx context.Context) (Term, error)
	// Load reads all records below a prefix.
	Load(ctx context.Context, prefix string) ([]recovery.KV, error)
}

// Follower keeps a copy of all records while another agent leads, so that a
// take-over reads only what the copy lacks.
type Follower interface {
	// Fill returns once the copy is whole, or ctx ends.
	Fill(ctx context.Context) error
	// Follow keeps the copy up to date until ctx ends.
	Follow(ctx context.Context)
	// Take returns all records as they are now, and forgets the copy.
	Take(ctx context.Context) ([]recovery.KV, error)
}

// Term is the time in which this agent leads.
type Term interface {
	Fence() gang.Fence
	// SealKey is the secret that proves terms.
	SealKey() gang.SealKey
	// Lost is closed when the lock is lost. Until then, or Resign, the term keeps it.
	Lost() <-chan struct{}
	// Commit makes batches durable, in order. On an error, which ends the term,
	// the first committed of them are. Without batches it makes sure that this agent
	// leads.
	Commit(ctx context.Context, batches []gang.Batch) (committed int, err error)
	Resign(ctx context.Context) error
}

// Nomad opens and purges lanes, and tells what it sees. Its calls, as those of
// Publisher and Checkpoints, end soon after ctx: a term is over only when the last of them is.
type Nomad interface {
	// CheckTemplate reads a template; the error wraps ErrTemplate where Nomad
	// itself answered that it will not do.
	CheckTemplate(ctx context.Context, name string) (msg.Template, error)
	// OpenLane returns the version of the template that the lane was made from.
	// The error wraps ErrTemplate or ErrTemplateVersion where that is the cause.
	OpenLane(ctx context.Context, order msg.OpenLane) (version uint64, err error)
	PurgeLane(ctx context.Context, job string) error
	HoldNode(ctx context.Context, node string) error
	// Watch hands on all that Nomad shows of nodes and lanes, the whole first,
	// until ctx ends.
	Watch(ctx context.Context, observe func(msg.Input)) error
}

// Nodes carries orders to keepers.
type Nodes interface {
	// Order reports false where the lane's keeper cannot be reached; it will
	// come back and say where it stands.
	Order(a msg.Action) bool
	// Lead tells the nodes that this agent leads, or no longer does. When it
	// begins to lead, all processes of the nodes say again where they stand.
	Lead(leads bool, term gang.Sealed)
	// Heard returns the age of the last word from the host of a GPU.
	Heard(uuid string) (time.Duration, bool)
}

// Publisher writes manifests: once for each key. It returns the one that stands,
// which is an earlier one of the same gang where there is such.
type Publisher interface {
	Publish(ctx context.Context, key string, manifest msg.Manifest) (stands msg.Manifest, err error)
}

// Checkpoints are the gang checkpoints in the blob store.
type Checkpoints interface {
	// Find lists those of one run, the newest first, at most gang.MaxSaved.
	Find(ctx context.Context, run msg.Run) ([]gang.Saved, error)
	// CommitLocal carries out that action. Its results are those of msg.LocalCommitted.
	CommitLocal(ctx context.Context, a msg.CommitLocal) (missing []int, err error)
	// Verify reads all of one. The error wraps msg.ErrCheckpointDamaged if it is missing or corrupt.
	Verify(ctx context.Context, id gang.ID, s gang.Saved) error
	// Drop removes all of a gang but keep, which may be nil.
	Drop(ctx context.Context, id gang.ID, keep *gang.FinalCheckpoint) error
}

// Archive keeps gangs that have ended when the durable state no longer does.
type Archive interface {
	// Keep returns once the gang is durable there. It may be called again.
	Keep(ctx context.Context, g gang.Status) error
	// Find returns a gang, or an array's tenant and indexes with the ID of its first element;
	// its error wraps gang.ErrNotFound where there is none.
	Find(ctx context.Context, id gang.ID) (gang.Status, error)
	// Submitted returns the recently ended gangs with a gang.Submission.Key; of an array, the first.
	Submitted(ctx context.Context, key string) ([]gang.ID, error)
	// Redact removes a gang's parameters, inputs and messages, if it is archived.
	Redact(ctx context.Context, id gang.ID) error
}

// Recorder keeps what the engine was told and what it decided. It is called within
// the loop, and makes nobody wait.
type Recorder interface {
	// Begin has what follows stand alone: the rules, and the state that the next
	// event meets.
	Begin(scheduler.Config, scheduler.Snapshot)
	// WantsBeginning asks for Begin, as when a file is full.
	WantsBeginning() bool
	Take(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error)
}
