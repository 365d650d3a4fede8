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

// Service is the video service, as it is on the agent that leads. Its errors decide the answer, as
// those of the scheduler do, and video.ErrNotFound, video.ErrKeyTaken, video.ErrEnded and
// *video.LimitError.
type Service interface {
	// Create returns once the video is durable.
	Create(ctx context.Context, ask video.Ask) (video.View, video.Receipt, error)
	// Cancel says whether that was ordered before.
	Cancel(ctx context.Context, id video.ID) (v video.View, before bool, err error)
	Delete(ctx context.Context, id video.ID) error
	Video(ctx context.Context, id video.ID) (video.View, error)
	List(ctx context.Context, want video.Selection) (video.Page, error)
	// Waits returns what each of the videos can expect.
	Waits(ctx context.Context, videos []video.View) []video.Wait
	// Validation summarizes the videos that are being validated.
	Validation() video.ValidationStatus
	// Watch returns a channel that has something whenever the video or its wait has changed.
	Watch(id video.ID) (changed <-chan struct{}, forget func(), err error)
	Open(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error)
	SignLink(id video.ID, variant string, expires int64) (string, error)
	// Presign returns a URL that leads to a file in the blob store, and its expiry, which is until at the latest.
	Presign(ctx context.Context, a gang.Artifact, filename string, until time.Time) (string, time.Time, error)
	// Serving returns the settings in force. It also works on a follower.
	Serving() video.Serving

	// Estimate returns the plan that Create would use.
	Estimate(ctx context.Context, tenant string, r *video.Request) (*video.Plan, error)
	// Preview returns the wait of a video if it were created now.
	Preview(ctx context.Context, tenant string, p *video.Plan) video.Wait
	Catalog() *video.Catalog
	// ImageSize returns the upright size of an image, or the zero size if its header is invalid.
	ImageSize(content []byte) video.Size
	// Currency is that of all amounts, such as "USD".
	Currency() string
	Usage(ctx context.Context, tenant string) (video.Statement, error)

	// CheckURL refuses a request's webhook_url if nothing would be sent there. SecretOf signs what is.
	CheckURL(url string) error
	SecretOf(tenant string) (string, error)
}

// API holds the handlers of the video routes.
type API struct {
	videos Service
	events *rest.Streams
	log    hclog.Logger
	// bulky counts requests with large images, and bulkyOf those of each token.
	bulky, bulkyOf *connlimit.Tally
	// presignResumes is when presigning is tried again after a failure, in Unix milliseconds.
	presignResumes atomic.Int64
}

// New returns the API of a video service.
func New(videos Service, events *rest.Streams, log hclog.Logger) *API {
	return &API{videos: videos, events: events, log: log, bulky: connlimit.New(maxBulky), bulkyOf: connlimit.New(maxBulkyOf)}
}
