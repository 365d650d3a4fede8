package consul

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// commitTimeout is how long a transaction is retried if there is no response, for example while Consul elects a leader.
const commitTimeout = 10 * time.Second

// ErrDeposed is wrapped if this agent is no longer the leader. Its writes are refused, and its commands should be too.
var ErrDeposed = errors.New("this agent lost leadership")

// Commit makes batches durable, in order. Several may share a transaction, but a batch is never split. It returns the
// number of leading batches that are durable. The error explains why the next transaction failed, and wraps
// ErrDeposed if the term is over.
//
// If a response is lost, Commit retries for up to about ten seconds, and finds out whether the earlier attempt took
// effect. If the outcome is still unknown by then, or when ctx ends, the term is over. With no batches, Commit only
// verifies that this agent is still the leader.
func (t *Term) Commit(ctx context.Context, batches []gang.Batch) (committed int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(batches) == 0 {
		return 0, t.confirm(ctx)
	}
	for committed < len(batches) {
		p, err := Pack(batches, committed)
		if err != nil {
			return committed, err
		}
		if err := t.apply(ctx, p); err != nil {
			return committed, err
		}
		committed = p.End
	}
	return committed, nil
}

// apply commits one transaction, at most once.
func (t *Term) apply(ctx context.Context, p Packet) error {
	if len(p.Changes) == 0 {
		return nil
	}
	if t.hasEnded() {
		return fmt.Errorf("commit %s: %w", p.Changes[0].Key, ErrDeposed)
	}
	ops, err := t.chain.Operations(p.Changes)
	if err != nil {
		return err
	}
	response, err := t.send(ctx, ops)
	switch {
	case errors.Is(err, errApplied):
		return nil
	case err != nil:
		return fmt.Errorf("commit %s: %w", p.Changes[0].Key, err)
	case len(response.Errors) > 0:
		return t.rejectionError(ctx, p, response.Errors)
	}
	if err := t.chain.Advance(response); err != nil {
		t.finish()
		return err
	}
	return nil
}

// confirm checks with Consul that this agent is still the leader.
func (t *Term) confirm(ctx context.Context) error {
	response, err := t.send(ctx, t.chain.LeadershipCheck())
	if err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	if len(response.Errors) > 0 {
		t.finish()
		return fmt.Errorf("verify leadership: %w: %s", ErrDeposed, response.Errors[0].What)
	}
	return nil
}

// errApplied means that an earlier attempt of the same transaction took effect.
var errApplied = errors.New("already applied")

// send retries a transaction until Consul reports its outcome. The compare-and-set on the log's head keeps it from
// being applied twice.
func (t *Term) send(ctx context.Context, ops api.TxnOps) (*api.TxnResponse, error) {
	delays := retry.Exponential(retryMin, retryMax)
	deadline := time.Now().Add(commitTimeout)
	for n := 1; ; n++ {
		// Ignore the caller's cancellation during an attempt, because the attempt's outcome must be known.
		response, err := t.store.transact(context.WithoutCancel(ctx), ops)
		if err == nil && n > 1 && HeadMoved(response.Errors) {
			return t.resolveRetry(ctx, response)
		}
		if err == nil || isRefusal(err) {
			return response, err
		}
		t.store.log.Warn("no response to a commit", "attempt", n, "error", err)
		if time.Now().After(deadline) || t.hasEnded() || retry.Sleep(ctx, delays.NextBackOff()) != nil {
			t.finish()
			return nil, fmt.Errorf("%w: it is unknown whether the commit took effect: %w", ErrDeposed, err)
		}
	}
}

// isRefusal reports whether Consul understood a request and took no action.
func isRefusal(err error) bool {
	var status api.StatusError
	return errors.As(err, &status) && status.Code >= http.StatusBadRequest && status.Code < http.StatusInternalServerError &&
		status.Code != http.StatusTooManyRequests
}

func (t *Term) hasEnded() bool {
	select {
	case <-t.lost:
		return true
	default:
		return false
	}
}

// resolveRetry checks whether a retried transaction is the newest in the log, and returns errApplied if so.
func (t *Term) resolveRetry(ctx context.Context, response *api.TxnResponse) (*api.TxnResponse, error) {
	pair, _, err := t.store.get(context.WithoutCancel(ctx), headKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.finish()
		return nil, fmt.Errorf("%w: it is unknown whether the commit took effect: %w", ErrDeposed, err)
	}
	applied, err := t.chain.Applied(pair)
	if err != nil || !applied {
		return response, err
	}
	return nil, errApplied
}

// rejectionError returns the error for a transaction that Consul rejected. It ends the term if a guard failed.
func (t *Term) rejectionError(ctx context.Context, p Packet, refusals api.TxnErrors) error {
	if Deposed(refusals) {
		t.finish()
		return fmt.Errorf("commit %s: %w: %s", p.Changes[0].Key, ErrDeposed, refusals[0].What)
	}
	first := refusals[0]
	i := first.OpIndex - guardOps
	if i < 0 || i >= len(p.Changes) {
		return fmt.Errorf("commit %s: operation %d was rejected: %s", p.Changes[0].Key, first.OpIndex, first.What)
	}
	change := p.Changes[i]
	if change.Create {
		// A rejection does not always mean that the key exists: the token may lack permission.
		if _, found, err := t.store.Get(ctx, change.Key); err == nil && found {
			return fmt.Errorf("commit %s: the key already exists", change.Key)
		}
	}
	return fmt.Errorf("commit %s: rejected: %s", change.Key, first.What)
}
