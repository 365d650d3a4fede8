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

// commitLimit bounds for how long a transaction is sent again where no answer
// came, as while Consul elects a leader.
const commitLimit = 10 * time.Second

// ErrDeposed is wrapped where this agent no longer leads: its writes are
// refused, and so should be its orders.
var ErrDeposed = errors.New("this agent lost leadership")

// Commit makes batches durable in their order. Several go into one
// transaction, but none is split. On return exactly the first committed are
// durable; err tells why the next one, or one in the same transaction, is not:
// it wraps ErrDeposed if the term is over.
//
// A commit whose answer is lost is found out about and sent again for up to
// about ten seconds. If its outcome is still unknown then, or when ctx ends,
// the term is over. Without batches Commit only makes sure that it is not.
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

// apply commits one transaction, once.
func (t *Term) apply(ctx context.Context, p Packet) error {
	if len(p.Changes) == 0 {
		return nil
	}
	if t.over() {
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
		return t.refused(ctx, p, response.Errors)
	}
	if err := t.chain.Advance(response); err != nil {
		t.finish()
		return err
	}
	return nil
}

// confirm asks Consul whether this agent still leads.
func (t *Term) confirm(ctx context.Context) error {
	response, err := t.send(ctx, t.chain.Leads())
	if err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	if len(response.Errors) > 0 {
		t.finish()
		return fmt.Errorf("verify leadership: %w: %s", ErrDeposed, response.Errors[0].What)
	}
	return nil
}

// errApplied says that an earlier sending of the same transaction took effect.
var errApplied = errors.New("already applied")

// send sends a transaction until Consul says what became of it. The head of
// the log, which it compares and sets, keeps it from happening twice.
func (t *Term) send(ctx context.Context, ops api.TxnOps) (*api.TxnResponse, error) {
	delays := retry.Exponential(retryMin, retryMax)
	deadline := time.Now().Add(commitLimit)
	for n := 1; ; n++ {
		// An attempt is not cut short by the caller: its outcome matters.
		response, err := t.store.transact(context.WithoutCancel(ctx), ops)
		if err == nil && n > 1 && Overtaken(response.Errors) {
			return t.outcome(ctx, response)
		}
		if err == nil || isRefusal(err) {
			return response, err
		}
		t.store.log.Warn("no response to a commit", "attempt", n, "error", err)
		if time.Now().After(deadline) || t.over() || retry.Sleep(ctx, delays.NextBackOff()) != nil {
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

func (t *Term) over() bool {
	select {
	case <-t.lost:
		return true
	default:
		return false
	}
}

// outcome reads whether a transaction that was sent more than once is the
// newest in the log.
func (t *Term) outcome(ctx context.Context, response *api.TxnResponse) (*api.TxnResponse, error) {
	pair, _, err := t.store.get(context.WithoutCancel(ctx), headKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.finish()
		return nil, fmt.Errorf("%w: it is unknown whether the commit took effect: %w", ErrDeposed, err)
	}
	took, err := t.chain.Took(pair)
	if err != nil || !took {
		return response, err
	}
	return nil, errApplied
}

// refused says why nothing of a transaction happened.
func (t *Term) refused(ctx context.Context, p Packet, refusals api.TxnErrors) error {
	if Deposed(refusals) {
		t.finish()
		return fmt.Errorf("commit %s: %w: %s", p.Changes[0].Key, ErrDeposed, refusals[0].What)
	}
	first := refusals[0]
	i := first.OpIndex - guards
	if i < 0 || i >= len(p.Changes) {
		return fmt.Errorf("commit %s: operation %d was rejected: %s", p.Changes[0].Key, first.OpIndex, first.What)
	}
	change := p.Changes[i]
	if change.Create {
		// Not all refusals mean that: a token may lack the right.
		if _, found, err := t.store.Get(ctx, change.Key); err == nil && found {
			return fmt.Errorf("commit %s: the key already exists", change.Key)
		}
	}
	return fmt.Errorf("commit %s: rejected: %s", change.Key, first.What)
}
