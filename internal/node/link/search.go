package link

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v5"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/retry"
)

// Timing of the search for the leader.
const (
	// An agent that knows no leader may be the only one cut off from Consul, so the client leaves it after
	// leaderlessFirst. While no agent knows a leader, this timeout grows to leaderlessMax.
	leaderlessFirst = time.Second
	leaderlessMax   = 4 * time.Second
	// distrustFor is how long redirects to an agent are ignored after it failed. Other agents keep redirecting to a
	// dead leader until it has lost the lock.
	distrustFor = 2 * time.Second
	// lookupEvery rate-limits queries to Consul's catalog, which all nodes send at the same time.
	lookupEvery = time.Second
	// backoffMin and backoffMax limit the delay between two connections to the same agent.
	backoffMin = 50 * time.Millisecond
	backoffMax = 2 * time.Second
)

// streamResult is the outcome of one stream to an agent.
type streamResult struct {
	err       error
	lasted    time.Duration
	wasLeader bool   // the agent announced that it is the leader
	redirect  string // the leader's address, if the stream ended with a redirect
	// reconnectDelay is the delay that the agent requested while it was the leader.
	reconnectDelay time.Duration
}

// disconnect records when the last stream to an agent ended, and until when redirects to that agent are ignored.
type disconnect struct{ at, distrustedUntil time.Time }

// search chooses the agent to connect to. It follows a redirect to the leader, or else picks the least recently tried
// agent. No single agent can therefore keep a node from reaching the others.
type search struct {
	resolver Resolver
	problems problemLog
	timeouts timeouts

	redirect string
	// notBefore is the earliest time at which this host may connect after a leader has exited.
	notBefore   time.Time
	addresses   []string
	lookedUpAt  time.Time
	disconnects map[string]disconnect // keyed by agent address; cleared after a stable stream to a leader
	// leaderlessWaits yields how long to stay with an agent that knows no leader. delays yields the waits before reconnecting.
	leaderlessWaits, delays backoff.BackOff
}

func newSearch(cfg ClientConfig, stream string) *search {
	return &search{
		resolver:        cfg.Resolver,
		problems:        problemLog{log: cfg.Log.With("stream", stream), warnAfter: 5 * cfg.deadAfter},
		timeouts:        timeouts{base: cfg.deadAfter, recent: make(map[string]expiries)},
		disconnects:     make(map[string]disconnect),
		leaderlessWaits: retry.Jittered(cmp.Or(cfg.leaderlessTimeout, leaderlessFirst), leaderlessMax),
		delays:          retry.Jittered(backoffMin, backoffMax),
	}
}

// next waits until the next attempt is due, and returns the address to try. It fails only when ctx ends.
func (s *search) next(ctx context.Context) (string, error) {
	if err := retry.Sleep(ctx, time.Until(s.notBefore)); err != nil {
		return "", err
	}
	if address := s.redirect; address != "" {
		s.redirect = ""
		return address, retry.Sleep(ctx, time.Until(s.disconnects[address].at.Add(rand.N(backoffMin))))
	}
	for s.lookUp(ctx); len(s.addresses) == 0; s.lookUp(ctx) {
		if err := retry.Sleep(ctx, lookupEvery); err != nil {
			return "", err
		}
	}
	address := slices.MinFunc(s.addresses, func(a, b string) int { return s.disconnects[a].at.Compare(s.disconnects[b].at) })
	return address, retry.Sleep(ctx, time.Until(s.disconnects[address].at.Add(s.delays.NextBackOff())))
}

// lookUp refreshes the addresses. If it finds none, it keeps the old ones, because agents keep running when Consul is down.
func (s *search) lookUp(ctx context.Context) {
	if time.Since(s.lookedUpAt) < lookupEvery {
		return
	}
	found, err := s.resolver.Addresses(ctx)
	s.lookedUpAt = time.Now()
	if err != nil {
		s.problems.warnOnce("no gangd link address found", err)
	}
	if len(found) > 0 {
		s.addresses = slices.Clone(found)
		rand.Shuffle(len(found), func(i, j int) { s.addresses[i], s.addresses[j] = s.addresses[j], s.addresses[i] })
	}
}

// remainingDistrust returns how much longer redirects to an address are ignored. A result of 0 or less means that
// they are followed.
func (s *search) remainingDistrust(address string) time.Duration {
	return time.Until(s.disconnects[address].distrustedUntil)
}

// recordResult records the outcome of a stream.
func (s *search) recordResult(address string, result streamResult) {
	s.problems.streamEnded(address, result.err)
	if errors.Is(result.err, errTimeout) {
		s.timeouts.recordExpiry(address)
	}
	if result.wasLeader && result.lasted > backoffMax { // a shorter stream may be one of many that an agent keeps ending
		clear(s.disconnects)
		s.delays.Reset()
	}
	// Stagger the reconnect only if the leader may have exited. Timeouts expire at different times anyway, and an
	// agent that ends a stream with a status is still running.
	if status.Code(result.err) == codes.Unavailable || errors.Is(result.err, errRedirected) {
		s.notBefore = time.Now().Add(result.reconnectDelay)
	}
	last := disconnect{at: time.Now()}
	switch {
	case status.Code(result.err) == codeReconnect:
		result.redirect = address
	case !errors.Is(result.err, errLeaderless): // a leaderless agent may be about to become the leader
		last.distrustedUntil = last.at.Add(distrustFor)
	}
	s.disconnects[address] = last
	s.redirect = result.redirect
}
