package service

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/moderation"
)

// KV is a record as it lies in Consul, its key below gangd's prefix.
type KV struct {
	Key   string
	Value []byte
}

// Records reads what an earlier leader left.
type Records interface {
	Load(ctx context.Context, prefix string) ([]KV, error)
}

// Term is the time in which this agent leads.
type Term interface {
	Fence() gang.Fence
	// SealKey is the cluster's secret, the same in all terms.
	SealKey() gang.SealKey
	// Commit makes batches durable, in order; without any it makes sure that this agent leads.
	Commit(ctx context.Context, batches []gang.Batch) (committed int, err error)
	Lost() <-chan struct{}
}

// Gangs are the scheduler's.
type Gangs interface {
	Submit(ctx context.Context, specs []gang.Spec) ([]gang.Status, error)
	Cancel(ctx context.Context, id gang.ID) (gang.Status, error)
	// OverBudget says which budget a tenant has used up, or returns "".
	OverBudget(ctx context.Context, tenant string) (string, error)
	// Redact removes the prompt and inputs from a gang that has ended, if it exists.
	Redact(ctx context.Context, id gang.ID) error
	// Gang finds one wherever it is kept; Statuses those that live, or ended lately.
	Gang(ctx context.Context, id gang.ID) (gang.Status, error)
	Statuses(ctx context.Context, ids []gang.ID) ([]gang.Status, error)
	Prospects(ctx context.Context, in gang.Inquiry) (gang.Prospects, error)
	// RefusedSizes returns a refusal for each gang that can never run at its size, in the same order.
	RefusedSizes(ctx context.Context, specs []gang.Spec) ([]gang.SizeRefusal, error)
}

// Reviewer moderates. Its errors that wrap video.ErrNotModerated say that it cannot tell now.
type Reviewer interface {
	// NormalizeImage returns what is stored, moderated and given to the runner for a video of that
	// size. If the image is at fault, the error is a *gang.RefusedError.
	NormalizeImage(ctx context.Context, content []byte, size video.Size) (normalized []byte, contentType string, err error)
	// PromptText returns the text to pass to Prompt.
	PromptText(tenant, prompt, negative string) string
	// Prompt looks at what a video is asked for with; the image may be empty.
	Prompt(ctx context.Context, tenant, text string, image []byte) (video.Verdict, error)
	Frames(ctx context.Context, tenant string, frames *moderation.Frames) (video.Verdict, error)
	Outage() video.Outage
}

// Mailer delivers events.
type Mailer interface {
	Send(ctx context.Context, send video.Send) video.SendResult
}

// Archive keeps videos that have ended when Consul no longer does.
type Archive interface {
	Keep(ctx context.Context, r video.Record) error
	// Find returns a video; its error wraps video.ErrNotFound where there is none.
	Find(ctx context.Context, id video.ID) (video.Record, error)
	// Remove takes one away with its files, Expire those that ended before a time: some of them, and
	// it says whether there may be more.
	Remove(ctx context.Context, r *video.Record) error
	Expire(ctx context.Context, before time.Time) (more bool, err error)
}
