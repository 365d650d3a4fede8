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
	// An agent that knows no leader may be the only one without Consul, so it is left after
	// leaderlessFirst. While no agent knows one, that grows to leaderlessMost.
	leaderlessFirst = time.Second
	leaderlessMost  = 4 * time.Second
	// distrustFor is how long redirects to an agent are ignored after it failed. The others
	// name a dead leader until it has lost the lock.
	distrustFor = 2 * time.Second
	// lookupEvery limits the queries to Consul's catalog, which all nodes send at once.
	lookupEvery = time.Second
	// These bound the interval between two connections to one agent.
	backoffMin = 50 * time.Millisecond
	backoffMax = 2 * time.Second
)

// visit is the outcome of one stream to an agent.
type visit struct {
	err      error
	lasted   time.Duration
	led      bool   // the agent said that it leads
	redirect string // the leader that it named, if the stream was left for that
	// reconnectDelay is what the agent asked for while it led.
	reconnectDelay time.Duration
}

// departure records when the last stream to an agent ended.
type departure struct{ at, distrustedUntil time.Time }

// search chooses the agent to connect to: the one named as the leader, or else the one
// that was left longest ago. No agent can therefore keep a node from the others.
type search struct {
	resolver Resolver
	trouble  troubles
	timeouts timeouts

	redirect string
	// turn is this host's time to connect after a leader has exited.
	turn     time.Time
	known    []string
	lookedUp time.Time
	left     map[string]departure // since the last stream to a leader
	// patience is for agents without a leader, and delays for reconnecting.
	patience, delays backoff.BackOff
}

func newSearch(cfg ClientConfig, stream string) *search {
	return &search{
		resolver: cfg.Resolver,
		trouble:  troubles{log: cfg.Log.With("stream", stream), patience: 5 * cfg.deadAfter},
		timeouts: timeouts{base: cfg.deadAfter, recent: make(map[string]expiries)},
		left:     make(map[string]departure),
		patience: retry.Jittered(cmp.Or(cfg.leaderless, leaderlessFirst), leaderlessMost),
		delays:   retry.Jittered(backoffMin, backoffMax),
	}
}

// next returns the address to try, once that is due. It fails only when ctx ends.
func (s *search) next(ctx context.Context) (string, error) {
	if err := retry.Sleep(ctx, time.Until(s.turn)); err != nil {
		return "", err
	}
	if address := s.redirect; address != "" {
		s.redirect = ""
		return address, retry.Sleep(ctx, time.Until(s.left[address].at.Add(rand.N(backoffMin))))
	}
	for s.lookUp(ctx); len(s.known) == 0; s.lookUp(ctx) {
		if err := retry.Sleep(ctx, lookupEvery); err != nil {
			return "", err
		}
	}
	address := slices.MinFunc(s.known, func(a, b string) int { return s.left[a].at.Compare(s.left[b].at) })
	return address, retry.Sleep(ctx, time.Until(s.left[address].at.Add(s.delays.NextBackOff())))
}

// lookUp refreshes the addresses. It keeps the old ones if there are none: agents outlive Consul.
func (s *search) lookUp(ctx context.Context) {
	if time.Since(s.lookedUp) < lookupEvery {
		return
	}
	found, err := s.resolver.Addresses(ctx)
	s.lookedUp = time.Now()
	if err != nil {
		s.trouble.tell("no gangd link address found", err)
	}
	if len(found) > 0 {
		s.known = slices.Clone(found)
		rand.Shuffle(len(found), func(i, j int) { s.known[i], s.known[j] = s.known[j], s.known[i] })
	}
}

// distrust returns how much longer redirects to an address are ignored; at most 0 if they are followed.
func (s *search) distrust(address string) time.Duration {
	return time.Until(s.left[address].distrustedUntil)
}

// ended records the outcome of a stream.
func (s *search) ended(address string, v visit) {
	s.trouble.ended(address, v.err)
	if errors.Is(v.err, errTimeout) {
		s.timeouts.expired(address)
	}
	if v.led && v.lasted > backoffMax { // a shorter stream may be one of many that an agent ends
		clear(s.left)
		s.delays.Reset()
	}
	// Timeouts expire at different times anyway, and an agent that ends a stream with a status has not exited.
	if status.Code(v.err) == codes.Unavailable || errors.Is(v.err, errMoved) {
		s.turn = time.Now().Add(v.reconnectDelay)
	}
	left := departure{at: time.Now()}
	switch {
	case status.Code(v.err) == helloAgain:
		v.redirect = address
	case !errors.Is(v.err, errLeaderless): // a leaderless agent may be about to lead
		left.distrustedUntil = left.at.Add(distrustFor)
	}
	s.left[address] = left
	s.redirect = v.redirect
}
