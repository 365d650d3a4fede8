package link

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// scriptedAgent returns the Leader message that an agent sends on a new stream, and the error with which it then ends
// the stream. If both are nil, the agent is frozen.
type scriptedAgent func() (*linkpb.Leader, error)

func scripted(l *linkpb.Leader, end error) scriptedAgent {
	return func() (*linkpb.Leader, error) { return l, end }
}

// runSearch runs a search in virtual time until it finds a leader that keeps the stream open, or until limit has
// passed. It returns the agents that it tried.
func runSearch(t *testing.T, s *search, agents map[string]scriptedAgent, limit time.Duration) (visited []string) {
	for started := time.Now(); time.Since(started) < limit; {
		address, err := s.next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		visited = append(visited, address)
		announced, end := agents[address]()
		if announced.GetSelf() && end == nil {
			return visited
		}
		s.recordResult(address, scriptedStream(t, s, address, announced, end))
	}
	return visited
}

func scriptedStream(t *testing.T, s *search, address string, announced *linkpb.Leader, end error) streamResult {
	ctx, cancel := context.WithCancelCause(t.Context())
	w := watchAgent(cancel, s, address)
	defer w.stop()
	for end == nil {
		if announced != nil && w.onMessage(announced) {
			return streamResult{err: errRedirected, redirect: announced.Address}
		}
		select {
		case <-ctx.Done():
			end = context.Cause(ctx)
		case <-time.After(renewInterval):
		}
	}
	return streamResult{err: end, wasLeader: announced.GetSelf()}
}

func searchAmong(addresses ...string) *search {
	return newSearch(ClientConfig{Resolver: Static(addresses), Log: hclog.NewNullLogger(), deadAfter: deadAfter}, "test")
}

var (
	leading    = scripted(&linkpb.Leader{Self: true}, nil)
	leaderless = scripted(&linkpb.Leader{}, nil)
	frozen     = scripted(nil, nil)
	stopped    = scripted(nil, errDead)
)

func redirectsTo(leader string) scriptedAgent { return scripted(&linkpb.Leader{Address: leader}, nil) }

func TestSearch_NoAgentKeepsANodeFromTheLeader(t *testing.T) {
	for name, bad := range map[string][2]scriptedAgent{
		"leaderless":                     {leaderless, leaderless},
		"redirect to a frozen agent":     {frozen, redirectsTo("a")},
		"redirect to a leaderless agent": {leaderless, redirectsTo("a")},
		"redirect loop":                  {redirectsTo("b"), redirectsTo("a")},
		"leads, but ends streams":        {scripted(&linkpb.Leader{Self: true}, status.Error(codes.FailedPrecondition, "no")), stopped},
	} {
		for range 50 { // the order is random
			synctest.Test(t, func(t *testing.T) {
				agents := map[string]scriptedAgent{"a": bad[0], "b": bad[1], "leader": leading}
				visited := runSearch(t, searchAmong("a", "b", "leader"), agents, time.Minute)
				if len(visited) > 4 || visited[len(visited)-1] != "leader" {
					t.Fatalf("%s: visited %v", name, visited)
				}
			})
		}
	}
}

func TestSearch_TriesOthersBeforeTheAgentThatFailed(t *testing.T) {
	for _, why := range []error{errDead, errLeaderless, errors.New("connection reset")} {
		for range 50 {
			synctest.Test(t, func(t *testing.T) {
				s := searchAmong("old", "new")
				s.recordResult("old", streamResult{err: why, wasLeader: true, lasted: time.Hour})
				if visited := runSearch(t, s, map[string]scriptedAgent{"old": leaderless, "new": leading}, time.Minute); len(visited) != 1 {
					t.Fatalf("after %v: visited %v", why, visited)
				}
			})
		}
	}
}

func TestSearch_FindsTheLeaderSoonAfterALongOutage(t *testing.T) {
	const outage = 15 * time.Minute
	for name, during := range map[string]scriptedAgent{"Consul": leaderless, "agents": stopped, "network": frozen} {
		for range 20 {
			synctest.Test(t, func(t *testing.T) {
				s := searchAmong("a", "mistyped")
				agents := map[string]scriptedAgent{"a": during, "mistyped": leaderless}
				if n := len(runSearch(t, s, agents, outage)); n > int(outage/time.Second) {
					t.Errorf("outage of %s: %d connections", name, n)
				}
				agents["a"] = leading
				started := time.Now() // virtual time
				runSearch(t, s, agents, time.Minute)
				if took := time.Since(started); took > 5*time.Second {
					t.Errorf("outage of %s: the leader was found %s after it", name, took)
				}
			})
		}
	}
}

func TestQueue_LongOutage(t *testing.T) {
	q := NewQueue(100)
	q.Put(readyOf("a"))
	const steps = 100_000
	for i := range uint32(steps) {
		q.Put(stepOf(i + 1))
		q.Put(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Clocks{Clocks: &linkpb.Clocks{GpuUuid: []string{"u0", "u1"}[i%2]}}})
	}
	q.Put(readyOf("b"))
	q.prepareNewStream()
	sent, err := q.take(t.Context())
	if err != nil || len(sent) != maxBacklog+4 {
		t.Fatalf("%d reports are sent, want %d steps, two clocks and two others: %v", len(sent), maxBacklog, err)
	}
	if sent[0].GetReady() == nil || sent[len(sent)-1].GetReady() == nil {
		t.Errorf("a report was lost or reordered: %v", sent)
	}
	if !slices.ContainsFunc(sent, func(r *linkpb.KeeperReport) bool { return r.GetStep().GetI() == steps }) {
		t.Error("the newest step is missing")
	}
}
