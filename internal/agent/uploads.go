package agent

import (
	"context"
	"io"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/upload"
)

func (a *agent) uploads() upload.Store {
	return upload.Store{Blobs: a.blobs, DailyBytes: int64(a.reloader.config().Limits.UploadsPerDayMiB) << 20}
}

// uploadsPort applies the currently configured quota to each upload.
type uploadsPort struct {
	upload.Store
	agent *agent
}

// Put implements api.Uploads.
func (p uploadsPort) Put(ctx context.Context, now time.Time, owner string, content io.Reader) (gang.Artifact, error) {
	return p.agent.uploads().Put(ctx, now, owner, content)
}
