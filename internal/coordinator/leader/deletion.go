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

// Withdraw moves an ended gang to the archive, and then calls remove. While remove runs, no submission can refer to
// the gang or its array. The error wraps gang.ErrInUse if the gang must not be deleted yet.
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

// claimArchived claims the IDs in ids for a deletion. It succeeds only if the gang with the given id is no longer in Consul.
func (l *Loop) claimArchived(ctx context.Context, id gang.ID, ids []gang.ID) (unclaim func(), err error) {
	unclaim, err = l.claims.acquire(claimToDelete, ids...)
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

// inheritedAnswer is the result of Inherited. It is a distinct type, so that the writer recognizes it and confirms
// the leader lock before it sends the value. See authorizesDeletion.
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

// claims keeps a gang from being deleted after a submission has read it from the archive, until the core has accepted
// that submission. A submission's claim conflicts with a deletion's, but two claims with the same purpose do not
// conflict.
type claims struct {
	mu     sync.Mutex
	counts map[claim]int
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
		if c.counts[claim{id, !purpose}] > 0 {
			return nil, fmt.Errorf("a submission and a deletion both name gang %s: %w", id, gang.ErrNotNow)
		}
	}
	c.add(purpose, ids, 1)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.add(purpose, ids, -1)
	}, nil
}

func (c *claims) add(purpose claimPurpose, ids []gang.ID, n int) {
	if c.counts == nil {
		c.counts = make(map[claim]int)
	}
	for _, id := range ids {
		key := claim{id, purpose}
		c.counts[key] += n
		if c.counts[key] == 0 {
			delete(c.counts, key)
		}
	}
}
