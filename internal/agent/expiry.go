package agent

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"

	leadercheckpoints "github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/store/upload"
)

// expiryInterval keeps a pass short: at 14 gangs a second it removes the logs of 12,600 gangs.
const expiryInterval = 15 * time.Minute

func (a *agent) uploads() upload.Store {
	return upload.Store{Blobs: a.blobs, DailyBytes: int64(a.reloader.config().Limits.UploadsPerDayMiB) << 20}
}

// uploadsPort applies the quota that is in force at each upload.
type uploadsPort struct {
	upload.Store
	agent *agent
}

// Put implements api.Uploads.
func (p uploadsPort) Put(ctx context.Context, now time.Time, owner string, content io.Reader) (gang.Artifact, error) {
	return p.agent.uploads().Put(ctx, now, owner, content)
}

// runExpiry removes old logs, uploads and final checkpoints whenever this agent leads, until ctx ends. A pass that
// outlasts the term is harmless, because nothing that it removes can come into use again.
func (a *agent) runExpiry(ctx context.Context, log hclog.Logger) error {
	for retry.Sleep(ctx, expiryInterval) == nil {
		if !a.loop.Leading() {
			continue
		}
		if err := a.expire(ctx, time.Now()); err != nil && ctx.Err() == nil {
			log.Warn("failed to remove expired logs, uploads or final checkpoints", "error", err)
		}
	}
	return ctx.Err()
}

func (a *agent) expire(ctx context.Context, now time.Time) error {
	refs, err := a.loop.References(ctx)
	if err != nil {
		return err
	}
	err = a.uploads().Expire(ctx, now, refs.Uploads)
	if keep := a.cfg.Retention.Logs; keep > 0 {
		err = errors.Join(err, ranklog.Expire(ctx, a.blobs, now.Add(-keep), refs.Gangs))
	}
	if refs.ClockError.Abs() <= leadercheckpoints.MaxClockError {
		inUse := func(id gang.ID) bool { return refs.Gangs[id] || refs.ResumeSources[id] }
		err = errors.Join(err, checkpoint.ExpireFinals(ctx, a.blobs, now, inUse))
	}
	return err
}
