package consul

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/retry"
)

// lockDelay is how long Consul keeps a lock that was lost from being taken.
// The transactions' own checks do what it is for; 0 would mean 15 s.
const lockDelay = time.Millisecond

// firstEpoch is the epoch of a cluster that was never restored.
const firstEpoch = "1"

// Campaign waits until this agent leads. It tries again whatever happens, and
// returns an error only when ctx ends. The caller must call Resign.
func (s *Store) Campaign(ctx context.Context) (*Term, error) {
	monitoring, stop := context.WithCancel(ctx)
	defer stop()
	go s.monitorLeader(monitoring)
	for again := s.backoff("leader election failed"); ; {
		term, err := s.stand(ctx)
		if err == nil {
			return term, nil
		}
		s.electionFails.Store(true)
		if err := again.failed(ctx, err); err != nil {
			return nil, fmt.Errorf("leader election: %w", err)
		}
	}
}

// ElectionFails reports whether the last attempt to stand for the lock failed.
func (s *Store) ElectionFails() bool { return s.electionFails.Load() }

// candidacy is a session that stands for the lock: what it takes to lead but
// the lock itself.
type candidacy struct {
	store   *Store
	checkID string
	session string
	refused int // times in a row, though the lock was free
	// stopCheck stops refreshing the health check and the session.
	stopCheck context.CancelFunc
}

// maxRefused is how often the lock may be refused though it is free: after its delay, or where another agent
// takes it and gives it back. Beyond that it is for another reason.
const maxRefused = 20

// stand makes a session and takes the lock once it is free.
func (s *Store) stand(ctx context.Context) (*Term, error) {
	c := &candidacy{store: s, checkID: s.httpID() + ":" + rand.Text()}
	// Those of a new cluster.
	for key, value := range map[string]string{epochKey: firstEpoch, sealKey: rand.Text()} {
		if err := s.ensure(ctx, key, value); err != nil {
			return nil, err
		}
	}
	if err := s.registerCheck(ctx, c.checkID); err != nil {
		return nil, err
	}
	alive, stop := context.WithCancel(context.WithoutCancel(ctx))
	c.stopCheck = stop
	go s.keepPassing(alive, c.checkID)
	term, err := c.win(ctx, alive)
	if err != nil {
		c.stopCheck()
		c.destroySession(context.WithoutCancel(ctx))
		return nil, err
	}
	return term, nil
}

// win waits for the lock until ctx ends, and renews the session until alive ends.
func (c *candidacy) win(ctx, alive context.Context) (*Term, error) {
	if err := c.store.waitPassing(ctx, c.checkID); err != nil {
		return nil, err
	}
	if err := c.createSession(ctx); err != nil {
		return nil, err
	}
	go c.renewSession(alive)
	for {
		term, err := c.tryLock(ctx)
		c.store.electionFails.Store(err != nil)
		if term != nil || err != nil {
			return term, err
		}
		if err := c.waitFree(ctx); err != nil {
			return nil, err
		}
	}
}

// tryLock takes the lock and reads what the term begins with in one transaction. It returns
// neither a term nor an error if another session holds the lock.
func (c *candidacy) tryLock(ctx context.Context) (*Term, error) {
	s := c.store
	ops, err := Lock(s.prefix, c.session, s.identity)
	if err != nil {
		return nil, err
	}
	result, err := s.transact(ctx, ops)
	if err != nil {
		return nil, fmt.Errorf("acquire the leader lock: %w", err)
	}
	if len(result.Errors) > 0 {
		return nil, c.whyRefused(ctx, result.Errors)
	}
	chain, err := NewChain(s.prefix, c.session, result)
	if err != nil {
		return nil, err
	}
	t := &Term{candidacy: c, chain: chain, lost: make(chan struct{})}
	t.start()
	return t, nil
}

// whyRefused returns nil if another agent has the lock, or had it a moment
// ago, else why this candidacy cannot have it.
func (c *candidacy) whyRefused(ctx context.Context, refusals api.TxnErrors) error {
	pair, _, err := c.store.get(ctx, leaderKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil || pair != nil && pair.Session != "" {
		c.refused = 0
		return err
	}
	opts := new(api.QueryOptions).WithContext(ctx)
	entry, _, err := c.store.client.Session().Info(c.session, opts)
	if err != nil {
		return fmt.Errorf("look up own session in Consul: %w", err)
	}
	if entry == nil {
		return errors.New("the session expired while waiting for the leader lock")
	}
	c.refused++
	if c.refused > maxRefused {
		return fmt.Errorf("acquire the leader lock: Consul rejected the request although the lock is free: %s: check that gangd's token has the policy terraform/policies/gangd.consul.policy.hcl", refusals[0].What)
	}
	c.store.log.Debug("Consul refused the leader lock although it is free", "error", refusals[0].What)
	// The lock delay, or one who took it and gave it back.
	return retry.Sleep(ctx, 5*lockDelay)
}

// waitFree waits until nobody holds the lock, or for watchTime.
func (c *candidacy) waitFree(ctx context.Context) error {
	var index uint64
	for deadline := time.Now().Add(watchTime); time.Now().Before(deadline); {
		opts := &api.QueryOptions{RequireConsistent: true, WaitIndex: index, WaitTime: watchTime}
		pair, meta, err := c.store.get(ctx, leaderKey, opts)
		if err != nil {
			return err
		}
		if pair == nil || pair.Session == "" {
			return nil
		}
		if held, err := leadership(pair); err == nil && held.Name == c.store.identity.Name && index > 0 {
			c.store.log.Warn("a previous process of this agent still holds the leader lock; Consul releases it when its health check fails or the session is destroyed", "session", pair.Session)
		}
		index = nextIndex(index, meta.LastIndex)
	}
	return nil
}

// ensure writes a key that is not there yet.
func (s *Store) ensure(ctx context.Context, key, value string) error {
	_, err := s.transact(ctx, api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVCheckNotExists, Key: s.prefix + key}},
		{KV: &api.KVTxnOp{Verb: api.KVSet, Key: s.prefix + key, Value: []byte(value)}},
	})
	if err != nil {
		return fmt.Errorf("create %s in Consul: %w", s.prefix+key, err)
	}
	return nil
}

// transact runs a transaction. A refusal is no error: it is in the response.
func (s *Store) transact(ctx context.Context, ops api.TxnOps) (*api.TxnResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response := new(api.TxnResponse)
	// Txn().Txn() would keep the status of a failure to itself.
	_, err := s.client.Raw().Write("/v1/txn", ops, response, new(api.WriteOptions).WithContext(ctx))
	var status api.StatusError
	if errors.As(err, &status) && status.Code == http.StatusConflict {
		response = new(api.TxnResponse)
		if err := json.Unmarshal([]byte(status.Body), response); err != nil {
			return nil, fmt.Errorf("decode transaction errors: %w", err)
		}
		if len(response.Errors) == 0 {
			return nil, fmt.Errorf("transaction rejected without a reason: %w", status)
		}
		return response, nil
	}
	return response, err
}

// nextIndex is what the next query of a watch waits for. An index that went
// backwards, as after a restore, starts the watch afresh.
func nextIndex(last, now uint64) uint64 {
	if now < last {
		return 0
	}
	return now
}
