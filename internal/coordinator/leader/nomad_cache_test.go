package leader

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
)

func TestNomadCache_ReplaysEventsAsList(t *testing.T) {
	s := newNomadCache()
	var got []msg.Input
	s.replay(func(in msg.Input) { got = append(got, in) })
	if len(got) > 0 {
		t.Errorf("before Nomad's first list it replays %v", got)
	}
	for _, in := range []msg.Input{
		msg.NodeChanged{Node: msg.NodeView{ID: "old"}}, msg.TemplateSeen{Name: "wan", Version: 3}, msg.TemplateSeen{Name: "ddim", Version: 7},
		msg.NodesListed{Nodes: []msg.NodeView{{ID: "b", Ready: true}, {ID: "a"}, {ID: "c"}}},
		msg.LaneJobsListed{}, // not cached: it may predate the leader's writes
		msg.NodeChanged{Node: msg.NodeView{ID: "a", Ready: true}}, msg.NodeRemoved{ID: "c"}, msg.TemplateSeen{Name: "wan", Version: 9},
	} {
		s.observe(in)
	}
	s.replay(func(in msg.Input) { got = append(got, in) })
	want := []msg.Input{msg.TemplateSeen{Name: "ddim", Version: 7}, msg.TemplateSeen{Name: "wan", Version: 9}, msg.NodesListed{Nodes: []msg.NodeView{{ID: "a", Ready: true}, {ID: "b", Ready: true}}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("it replays %+v, want %+v", got, want)
	}
}

// fakeFollower is a follower with a fixed copy of the records.
type fakeFollower struct {
	records []recovery.KV
	taken   atomic.Int64
}

func (c *fakeFollower) Fill(context.Context) error { return nil }
func (c *fakeFollower) Follow(ctx context.Context) { <-ctx.Done() }

func (c *fakeFollower) Take(context.Context) ([]recovery.KV, error) {
	c.taken.Add(1)
	return c.records, nil
}

// A new leader uses the follower's copy of the records. If one is corrupt it rereads them all from Consul, because a
// follower does not see manual repairs.
func TestFailover_UsesFollowerRecords(t *testing.T) {
	for name, damage := range map[string]bool{"sound": false, "read ahead": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			b := newHarness()
			followed := &fakeFollower{}
			inStore := gangRecords("store", gang.Queued, "")
			b.kv = inStore
			followed.records = records(gangRecords("copy", gang.Queued, ""))
			want := gang.NewID("copy", [5]byte{})
			for i, kv := range followed.records {
				if name == "read ahead" {
					followed.records[i] = recovery.KV{Key: kv.Key, Read: recovery.ReadAhead(kv.Key, kv.Value)}
				}
			}
			if damage {
				followed.records[0].Value = []byte("{")
				want = gang.NewID("store", [5]byte{})
			}
			b.loop.cfg.Follower = followed
			found, err := b.loop.read(t.Context())
			if err != nil || len(found.Gangs) != 1 || found.Gangs[0].ID != want || followed.taken.Load() != 1 {
				t.Errorf("it loads %+v, want %s: %v", found.Gangs, want, err)
			}
		})
	}
}

// An agent that was paused mistakes the next leader's lanes for strays. A purge writes no record, so it needs its own
// leadership check.
func TestStrayLane_PurgedOnlyByLeader(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		purged := func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return slices.ContainsFunc(b.calls, func(c string) bool { return strings.HasPrefix(c, "purge ") })
		}
		stray := msg.LaneJobChanged{Job: msg.LaneJob{Job: "gangd.ddim.n.stray", Lane: gang.SealKey("").Installation().LaneID("stray", gang.Fence{}, 1, 0)}}
		b.set(func() { b.commitErr = errors.New("deposed") })
		b.loop.Observe(stray)
		time.Sleep(lingerTime) // effects without a waiter linger
		synctest.Wait()
		if purged() {
			t.Error("a deposed leader purges a lane")
		}
		time.Sleep(10 * time.Second) // virtual time
		b.waitForNextTerm(t, ctx)
		b.loop.Observe(stray)
		time.Sleep(lingerTime) // effects without a waiter linger
		synctest.Wait()
		if !purged() {
			t.Error("the leader does not purge it")
		}
	})
}

// A census from a deposed agent that has not noticed yet could lead someone to purge the next leader's lanes.
func TestCensus_FailsOnDeposedLeader(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		if _, err := b.loop.Census(ctx); err != nil {
			t.Errorf("the leader's: %v", err)
		}
		b.set(func() { b.commitErr = errors.New("deposed") })
		if found, err := b.loop.Census(ctx); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("that of a deposed leader: %+v, %v", found, err)
		}
	})
}
