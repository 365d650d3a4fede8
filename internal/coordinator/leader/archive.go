package leader

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// findArchived looks up a gang in the archive. Call it for a gang that the core does not have.
func (l *Loop) findArchived(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	g, err := l.cfg.Archive.Find(ctx, id)
	if err == nil && g.ID != id {
		return ganginfo.Status{}, fmt.Errorf("%s is an array: %w", id, gang.ErrNotFound)
	}
	if err != nil && !errors.Is(err, gang.ErrNotFound) {
		err = fmt.Errorf("%w: the gang is not in Consul and the archive is unavailable: %w", gang.ErrNotNow, err)
	}
	return g, err
}

// Redact removes the parameters, inputs and messages of an ended gang from Consul and the archive. It is idempotent,
// and succeeds for an unknown gang.
func (l *Loop) Redact(ctx context.Context, id gang.ID) error {
	if err := l.command(ctx, func(reply int) msg.Input { return msg.RedactRequest{ID: id, Reply: reply} }); err != nil {
		return err
	}
	// After a failover, a gang can be in both Consul and the archive.
	if err := l.cfg.Archive.Redact(ctx, id); err != nil {
		return fmt.Errorf("redact archived gang %s: %w: %w", id, err, gang.ErrNotNow)
	}
	return nil
}

// noArchive is an Archive that is always empty, and discards all writes.
type noArchive struct{}

func (noArchive) Keep(context.Context, ganginfo.Status) error { return nil }

func (noArchive) Submitted(context.Context, string) ([]gang.ID, error) { return nil, nil }

func (noArchive) Redact(context.Context, gang.ID) error { return nil }

func (noArchive) Find(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	return ganginfo.Status{}, fmt.Errorf("find gang %s: %w", id, gang.ErrNotFound)
}
