package link

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// streamToLeader runs a stream to a leader that sends some messages, each after a delay, and then freezes.
// It returns how many arrived, and how long the node waited after the last.
func streamToLeader(t *testing.T, s *search, address string, messages int, delay time.Duration) (int, time.Duration) {
	ctx, cancel := context.WithCancelCause(t.Context())
	w := watchAgent(cancel, s, address)
	defer w.stop()
	for received, last := 0, time.Now(); ; {
		select {
		case <-ctx.Done():
			s.recordResult(address, streamResult{err: context.Cause(ctx), wasLeader: w.wasLeader})
			return received, time.Since(last)
		case <-time.After(delay):
			if received < messages {
				w.onMessage(&linkpb.Leader{Self: true})
				received++
				last = time.Now()
			}
		}
	}
}

func TestTimeouts_NodeStaysWithSlowLeader(t *testing.T) {
	for delay := time.Second; delay <= 6*time.Second; delay += time.Second {
		synctest.Test(t, func(t *testing.T) {
			s := searchAmong("a")
			for range 4 {
				if received, _ := streamToLeader(t, s, "a", 5, delay); received == 5 {
					return
				}
			}
			t.Errorf("the node keeps reconnecting to a leader that answers in %s", delay)
		})
	}
}

func TestTimeouts_NodeLeavesAFrozenLeaderPromptly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := searchAmong("a", "b")
		for _, c := range []struct {
			name, address string
			messages      int
		}{
			{"first freeze", "a", 1},
			{"sent back by a follower", "a", 0},
			{"the leader's successor", "b", 1},
			{"the first leader's second term", "a", 1},
			{"long after the leader recovered", "a", 100},
		} {
			if _, waited := streamToLeader(t, s, c.address, c.messages, renewInterval); waited != deadAfter {
				t.Errorf("%s: left after %s, want %s", c.name, waited, deadAfter)
			}
		}
	})
}

func TestTimeouts_FrozenAgentDoesNotSlowTheSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := searchAmong("frozen", "live")
		runSearch(t, s, map[string]scriptedAgent{"frozen": scripted(nil, nil), "live": scripted(&linkpb.Leader{}, nil)}, 5*time.Minute)
		if _, waited := streamToLeader(t, s, "frozen", 0, renewInterval); waited != deadAfter {
			t.Errorf("left after %s, want %s", waited, deadAfter)
		}
	})
}
