package link

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

type fakeKeeperStream struct {
	linkpb.Link_KeeperServer
	onLease func(*linkpb.Lease)
}

func (f fakeKeeperStream) Send(o *linkpb.KeeperOrder) error {
	if o.GetLease() != nil {
		f.onLease(o.GetLease())
	}
	return nil
}

func TestRenewals_KeepIntervalAndLimitProbes(t *testing.T) {
	for name, c := range map[string]struct {
		answers   func(*linkpb.Lease) bool
		maxProbes int
		want      error
	}{
		"keeper of an earlier release": {func(*linkpb.Lease) bool { return true }, 0, nil},
		"current keeper":               {func(l *linkpb.Lease) bool { return !l.NoAnswer }, 10, nil},
		"frozen keeper":                {func(*linkpb.Lease) bool { return false }, 4, errFrozen},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := newIdleServer()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			k := &keeperStream{lifetime: newLifetime(ctx)}
			k.admitted.Store(true)
			last := time.Now()
			probes := 0
			err := s.sendKeeperOrders(k, fakeKeeperStream{onLease: func(l *linkpb.Lease) {
				if gap := time.Since(last); gap > 1200*time.Millisecond || l.LeaseMillis != 15000 { // as in all releases
					t.Errorf("%s: got %v after %s", name, l, gap)
				}
				last = time.Now()
				if !l.NoAnswer {
					probes++
				}
				k.received.Store(c.answers(l))
			}})
			if !errors.Is(err, c.want) || probes > c.maxProbes {
				t.Errorf("%s: ended with %v after %d requests for an answer, want %v after at most %d", name, err, probes, c.want, c.maxProbes)
			}
		})
	}
}

// Agents of earlier releases never set no_answer, and disconnect a keeper that does not answer.
func TestRunKeeper_AnswersUnlessNoAnswerIsSet(t *testing.T) {
	for _, noAnswer := range []bool{false, true} {
		out := NewQueue(1)
		out.answerProbe(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Lease{Lease: &linkpb.Lease{LeaseMillis: 15000, NoAnswer: noAnswer}}})
		if answered := slices.ContainsFunc(out.reports, func(r *linkpb.KeeperReport) bool { return r.GetBeat() != nil }); answered == noAnswer {
			t.Errorf("no_answer is %t, and answered is %t", noAnswer, answered)
		}
	}
}

func TestUntilSlot_EndsOnTheGridAndNeverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 {
			time.Sleep(777 * time.Microsecond)
			wait := untilSlot(HeartbeatInterval)
			if end := time.Now().Add(wait); wait > HeartbeatInterval || wait <= HeartbeatInterval-sendSlot || !end.Equal(end.Truncate(sendSlot)) {
				t.Fatalf("a wait of %s ends at %s", wait, end)
			}
		}
	})
}

// A silent host must get no fence, because a keeper may write for 3 s after a lease with its leader's fence, and
// lost_after can be as short as 5 s.
func TestRenewals_SilentHostGetsNoFence(t *testing.T) {
	a := startAgent(t, "", func(s *Server) {
		s.silentAfter = time.Hour
		s.renewEvery = 10 * time.Millisecond
		s.maxMissed = math.MaxInt
		asLeader(gang.Fence{Epoch: 1, Index: 7})(s)
	})
	k := openKeeper(t, a, "l", linkpb.LaneState_LANE_STATE_BUSY, "u0")
	awaitFence := func(index uint64) *linkpb.Lease {
		for { // next fails the test when the stream times out
			if o := k.next(); o.GetFence().GetIndex() == index {
				return o.GetLease()
			}
		}
	}
	awaitFence(7)
	a.markSilent(time.Now())
	if awaitFence(0).NoAnswer {
		t.Error("the keeper of a silent host is not asked to answer")
	}
	k.sendReport(stepOf(1))
	awaitFence(7)
}
