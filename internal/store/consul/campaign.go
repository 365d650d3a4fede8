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

// lockDelay is how long Consul prevents a lost lock from being acquired again. It is minimal, because each
// transaction's own checks already fence off a deposed leader. Zero would select the default of 15 s.
const lockDelay = time.Millisecond

// firstEpoch is the epoch of a cluster that was never restored.
const firstEpoch = "1"

// Campaign blocks until this agent is the leader. It retries after any error, and returns an error only when ctx
// ends. The caller must call Resign on the term.
func (s *Store) Campaign(ctx context.Context) (*Term, error) {
	monitoring, stop := context.WithCancel(ctx)
	defer stop()
	go s.monitorLeader(monitoring)
	for retries := s.newRetrier("leader election failed"); ; {
		term, err := s.runCandidacy(ctx)
		if err == nil {
			return term, nil
		}
		s.electionFailing.Store(true)
		if err := retries.logAndWait(ctx, err); err != nil {
			return nil, fmt.Errorf("leader election: %w", err)
		}
	}
}

// ElectionFailing reports whether the last attempt to compete for the lock failed with an error.
func (s *Store) ElectionFailing() bool { return s.electionFailing.Load() }

// candidacy holds the session and health check with which an agent competes for the lock.
type candidacy struct {
	store    *Store
	checkID  string
	session  string
	refusals int // counts the consecutive refusals of the lock while it was free
	// stopCheck stops refreshing the health check and the session.
	stopCheck context.CancelFunc
}

// maxRefusals is how many times in a row a free lock may be refused before that is reported as an error. A few
// refusals are normal: during the lock delay, or if another agent acquires and releases the lock.
const maxRefusals = 20

// runCandidacy creates a session, and acquires the lock once it is free.
func (s *Store) runCandidacy(ctx context.Context) (*Term, error) {
	c := &candidacy{store: s, checkID: s.httpID() + ":" + rand.Text()}
	// Initialize the keys of a new cluster.
	for key, value := range map[string]string{epochKey: firstEpoch, sealKey: rand.Text()} {
		if err := s.createIfMissing(ctx, key, value); err != nil {
			return nil, err
		}
	}
	if err := s.register(ctx, c.checkID); err != nil {
		return nil, err
	}
	sessionCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	c.stopCheck = stop
	go s.keepPassing(sessionCtx, c.checkID)
	term, err := c.acquire(ctx, sessionCtx)
	if err != nil {
		c.stopCheck()
		s.destroySession(context.WithoutCancel(ctx), c.session)
		return nil, err
	}
	return term, nil
}

// acquire waits for the lock until ctx ends, and renews the session until sessionCtx ends.
func (c *candidacy) acquire(ctx, sessionCtx context.Context) (*Term, error) {
	if err := c.store.waitPassing(ctx, c.checkID); err != nil {
		return nil, err
	}
	session, err := c.store.createSession(ctx, "gangd leader", []api.ServiceCheck{{ID: c.checkID}})
	if err != nil {
		return nil, err
	}
	c.session = session
	go c.renewSession(sessionCtx)
	for {
		term, err := c.tryLock(ctx)
		c.store.electionFailing.Store(err != nil)
		if term != nil || err != nil {
			return term, err
		}
		if err := c.waitFree(ctx); err != nil {
			return nil, err
		}
	}
}

// tryLock acquires the lock and reads the term's initial state in one transaction. It returns nil, nil if another
// session holds the lock.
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
		return nil, c.diagnoseRefusal(ctx, result.Errors)
	}
	chain, err := NewChain(s.prefix, c.session, result)
	if err != nil {
		return nil, err
	}
	t := &Term{candidacy: c, chain: chain, lost: make(chan struct{})}
	t.start()
	return t, nil
}

// diagnoseRefusal returns nil if another agent holds the lock, or held it a moment ago. Otherwise it returns the
// reason why this candidacy cannot acquire the lock.
func (c *candidacy) diagnoseRefusal(ctx context.Context, refusals api.TxnErrors) error {
	pair, _, err := c.store.get(ctx, leaderKey, &api.QueryOptions{RequireConsistent: true})
	if err != nil || pair != nil && pair.Session != "" {
		c.refusals = 0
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
	c.refusals++
	if c.refusals > maxRefusals {
		return fmt.Errorf("acquire the leader lock: Consul rejected the request although the lock is free: %s: check that gangd's token has the policy terraform/policies/gangd.consul.policy.hcl", refusals[0].What)
	}
	c.store.log.Debug("Consul refused the leader lock although it is free", "error", refusals[0].What)
	// The cause is probably the lock delay, or an agent that acquired and released the lock.
	return retry.Sleep(ctx, 5*lockDelay)
}

// waitFree waits until the lock is free, but at most for about watchTime.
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
		if held, err := parseLeadership(pair); err == nil && held.Name == c.store.identity.Name && index > 0 {
			c.store.log.Warn("a previous process of this agent still holds the leader lock; Consul releases it when its health check fails or the session is destroyed", "session", pair.Session)
		}
		index = nextIndex(index, meta.LastIndex)
	}
	return nil
}

// createIfMissing creates a key, unless it exists.
func (s *Store) createIfMissing(ctx context.Context, key, value string) error {
	_, err := s.transact(ctx, api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVCheckNotExists, Key: s.prefix + key}},
		{KV: &api.KVTxnOp{Verb: api.KVSet, Key: s.prefix + key, Value: []byte(value)}},
	})
	if err != nil {
		return fmt.Errorf("create %s in Consul: %w", s.prefix+key, err)
	}
	return nil
}

// transact runs a transaction. If Consul rejects it, the reasons are in the response, and the error is nil.
func (s *Store) transact(ctx context.Context, ops api.TxnOps) (*api.TxnResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response := new(api.TxnResponse)
	// Use the raw client, because Txn().Txn() does not expose the HTTP status of a failure.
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

// nextIndex returns the wait index for the next blocking query. If the index went backwards, as after a restore, it
// returns 0 to restart the watch.
func nextIndex(last, current uint64) uint64 {
	if current < last {
		return 0
	}
	return current
}
