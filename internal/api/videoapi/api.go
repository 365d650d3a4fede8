// Package videoapi serves the OpenAI-compatible routes for videos, models and usage, and those for all webhooks.
// Package api mounts them, and provides access control, forwarding and metrics.
package videoapi

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Service is the video service on the leader. Its errors map to HTTP responses as the scheduler's do, with the
// addition of video.ErrNotFound, video.ErrKeyTaken, video.ErrEnded and *video.LimitError.
type Service interface {
	// Create returns once the video is durable.
	Create(ctx context.Context, sub video.Submission) (video.View, video.Receipt, error)
	// Cancel also reports whether cancellation had already been requested.
	Cancel(ctx context.Context, id video.ID) (v video.View, replayed bool, err error)
	Delete(ctx context.Context, id video.ID) error
	Video(ctx context.Context, id video.ID) (video.View, error)
	List(ctx context.Context, opts video.ListOptions) (video.Page, error)
	// Waits returns the queue position and expected times of each video.
	Waits(ctx context.Context, videos []video.View) []video.Wait
	// Validation summarizes the videos that are being validated.
	Validation() video.ValidationStatus
	// Watch returns a channel that is signaled whenever the video or its wait changes.
	Watch(id video.ID) (changed <-chan struct{}, stop func(), err error)
	Open(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error)
	SignLink(id video.ID, variant string, expires int64) (string, error)
	// Presign returns a URL for a file in the blob store, and its expiry, which is no later than until.
	Presign(ctx context.Context, a gang.Artifact, filename string, until time.Time) (string, time.Time, error)
	// Serving returns the current settings. It also works on a follower.
	Serving() video.Serving

	// Estimate returns the plan that Create would use.
	Estimate(ctx context.Context, tenant string, r *video.Request) (*video.Plan, error)
	// Preview returns the wait of a video if it were created now.
	Preview(ctx context.Context, tenant string, p *video.Plan) video.Wait
	Catalog() *video.Catalog
	// Limits returns a tenant's limits.
	Limits(tenant string) video.Limits
	// CheckWeights returns a *gang.RefusedError unless NAME@VERSION matches exactly one version in the registry.
	CheckWeights(ctx context.Context, weights string) error
	// ImageSize returns the upright size of an image, or the zero size if its header is invalid.
	ImageSize(content []byte) video.Size
	// Currency returns the currency of all amounts, such as "USD".
	Currency() string
	Usage(ctx context.Context, tenant string) (video.UsageReport, error)
	// UsageSince returns each tenant's total usage from a UTC date on.
	UsageSince(ctx context.Context, firstDay string) ([]video.Usage, error)

	// CheckURL returns an error if a request's webhook_url is not allowed. SecretOf returns the secret that signs the
	// events sent to such URLs.
	CheckURL(url string) error
	SecretOf(tenant string) (string, error)
}

// API holds the handlers of the video routes.
type API struct {
	videos Service
	events *rest.Streams
	log    hclog.Logger
	// largeUploads counts the requests with large bodies, and largeUploadsByToken counts them for each token.
	largeUploads, largeUploadsByToken *connlimit.Counter
	// presignResumesAt is when presigning is tried again after a failure, in Unix milliseconds.
	presignResumesAt atomic.Int64
}

// New returns the API of a video service.
func New(videos Service, events *rest.Streams, log hclog.Logger) *API {
	return &API{videos: videos, events: events, log: log, largeUploads: connlimit.New(maxLargeUploads), largeUploadsByToken: connlimit.New(maxLargeUploadsPerToken)}
}
