package service

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/moderation"
)

// KV is a raw Consul record. Key is relative to gangd's prefix.
type KV struct {
	Key   string
	Value []byte
}

// Records loads stored records from Consul.
type Records interface {
	Load(ctx context.Context, prefix string) ([]KV, error)
}

// Term is one period of this agent's leadership.
type Term interface {
	Fence() gang.Fence
	// SealKey is the cluster's secret, the same in all terms.
	SealKey() gang.SealKey
	// Commit makes batches durable, in order. With no batches, it only verifies that this agent is still the leader.
	Commit(ctx context.Context, batches []gang.Batch) (committed int, err error)
	Lost() <-chan struct{}
}

// Gangs is the service's interface to the scheduler.
type Gangs interface {
	Submit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error)
	Cancel(ctx context.Context, id gang.ID) (ganginfo.Status, error)
	// OverBudget returns the budget that a tenant has used up, or "".
	OverBudget(ctx context.Context, tenant string) (string, error)
	// Redact removes the prompt and inputs from a gang that has ended, if it exists.
	Redact(ctx context.Context, id gang.ID) error
	// Gang finds a gang in Consul or in the archive. Statuses finds only live and recently ended gangs.
	Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error)
	Statuses(ctx context.Context, ids []gang.ID) ([]ganginfo.Status, error)
	ForecastGangs(ctx context.Context, in ganginfo.ForecastQuery) (ganginfo.ForecastResult, error)
	// RefusedSizes returns a refusal for each gang that can never run at its size, in the same order.
	RefusedSizes(ctx context.Context, specs []gang.Spec) ([]gang.SizeRefusal, error)
}

// Reviewer moderates requests and outputs. An error that wraps video.ErrNotModerated means that it is unavailable.
type Reviewer interface {
	// NormalizeImage converts an upload to the image that is stored, moderated and given to the runner, for a video
	// of the given size. If the upload is invalid, the error is a *gang.RefusedError.
	NormalizeImage(ctx context.Context, content []byte, size video.Size) (normalized []byte, contentType string, err error)
	// PromptText returns the text to pass to Prompt.
	PromptText(tenant, prompt, negative string) string
	// Prompt moderates a request's text and image. The image may be empty.
	Prompt(ctx context.Context, tenant, text string, image []byte) (video.Verdict, error)
	Frames(ctx context.Context, tenant string, frames *moderation.Frames) (video.Verdict, error)
	Outage() video.Outage
}

// Sender delivers webhook events.
type Sender interface {
	Send(ctx context.Context, send video.Send) video.SendResult
}

// Archive stores the finished videos that have been removed from Consul.
type Archive interface {
	Keep(ctx context.Context, r video.Record) error
	// Find returns a video, or an error that wraps video.ErrNotFound.
	Find(ctx context.Context, id video.ID) (video.Record, error)
	// Remove deletes a video and its files. Expire does that for a batch of the videos that ended before a time, and
	// reports whether more may remain.
	Remove(ctx context.Context, r *video.Record) error
	Expire(ctx context.Context, before time.Time) (more bool, err error)
}
