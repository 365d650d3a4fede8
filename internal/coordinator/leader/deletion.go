package leader

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/retry"
)

// withdrawTimeout limits how long a deletion waits for its gang to be removed from Consul.
const withdrawTimeout = 10 * time.Second

// Withdraw moves an ended gang to the archive, and then calls remove while no submission can name the
// gang or its array. The error wraps gang.ErrInUse if the gang has to stay.
func (l *Loop) Withdraw(ctx context.Context, g *gang.Record, remove func() error) error {
	ids := []gang.ID{g.ID}
	if g.Array != nil {
		ids = append(ids, g.Array.ID)
	}
	try := func() (unclaim func(), err error) {
		unclaim, err = l.claimArchived(ctx, g.ID, ids)
		if err != nil && !errors.Is(err, gang.ErrNotNow) {
			return nil, backoff.Permanent(err)
		}
		return unclaim, err
	}
	unclaim, err := backoff.Retry(ctx, try,
		backoff.WithBackOff(retry.Exponential(10*time.Millisecond, time.Second)), backoff.WithMaxElapsedTime(withdrawTimeout))
	if err != nil {
		return err
	}
	defer unclaim()
	return remove()
}

// claimArchived claims names for a deletion, and succeeds only if the gang is not in Consul.
func (l *Loop) claimArchived(ctx context.Context, id gang.ID, names []gang.ID) (unclaim func(), err error) {
	unclaim, err = l.claims.acquire(claimToDelete, names...)
	if err != nil {
		return nil, err
	}
	err = l.command(ctx, func(reply int) msg.Input { return msg.ArchiveRequest{ID: id, Reply: reply} })
	if err != nil {
		unclaim()
		return nil, err
	}
	return unclaim, nil
}

// EndedGangs lists the ended gangs that are still in Consul.
func (l *Loop) EndedGangs(ctx context.Context) (ganginfo.EndedGangs, error) {
	return readCore(ctx, l, coordinator.View.EndedGangs)
}

// Inherited reports whether a gang in Consul may still resume from the checkpoints of source.
func (l *Loop) Inherited(ctx context.Context, source gang.ID) (bool, error) {
	answer, err := readCore(ctx, l, func(v coordinator.View) inheritedAnswer { return inheritedAnswer(v.Inherited(source)) })
	return bool(answer), err
}

// inheritedAnswer is a distinct type, so that the writer confirms the lock before it sends the value.
type inheritedAnswer bool

// namedGangs returns the gangs and arrays that a submission depends on or resumes from.
func namedGangs(specs []gang.Spec) (ids []gang.ID) {
	for _, s := range specs {
		if s.Checkpoint != nil && s.Checkpoint.ResumeFrom != "" {
			ids = append(ids, s.Checkpoint.ResumeFrom)
		}
		for _, d := range s.After {
			ids = append(ids, gang.ID(d.Target()))
		}
	}
	return ids
}

// claims keeps a gang from being deleted between the moment when a submission reads it from the archive
// and the moment when the core accepts that submission. Claims with the same purpose do not conflict.
type claims struct {
	mu   sync.Mutex
	held map[claim]int
}

type claim struct {
	id      gang.ID
	purpose claimPurpose
}

type claimPurpose bool

const (
	claimToUse    claimPurpose = false
	claimToDelete claimPurpose = true
)

// acquire claims all IDs or none. The error wraps gang.ErrNotNow.
func (c *claims) acquire(purpose claimPurpose, ids ...gang.ID) (release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		if c.held[claim{id, !purpose}] > 0 {
			return nil, fmt.Errorf("a submission and a deletion both name gang %s: %w", id, gang.ErrNotNow)
		}
	}
	c.count(purpose, ids, 1)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.count(purpose, ids, -1)
	}, nil
}

func (c *claims) count(purpose claimPurpose, ids []gang.ID, n int) {
	if c.held == nil {
		c.held = make(map[claim]int)
	}
	for _, id := range ids {
		key := claim{id, purpose}
		c.held[key] += n
		if c.held[key] == 0 {
			delete(c.held, key)
		}
	}
}
