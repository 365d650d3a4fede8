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
	cache := newNomadCache()
	var got []msg.Input
	cache.replay(func(in msg.Input) { got = append(got, in) })
	if len(got) > 0 {
		t.Errorf("before Nomad's first list, the cache replays %v, want nothing", got)
	}
	for _, in := range []msg.Input{
		msg.NodeChanged{Node: msg.NodeView{ID: "old"}}, msg.TemplateSeen{Name: "wan", Version: 3}, msg.TemplateSeen{Name: "ddim", Version: 7},
		msg.NodesListed{Nodes: []msg.NodeView{{ID: "b", Ready: true}, {ID: "a"}, {ID: "c"}}},
		msg.LaneJobsListed{}, // not cached: it may predate the leader's writes
		msg.NodeChanged{Node: msg.NodeView{ID: "a", Ready: true}}, msg.NodeRemoved{ID: "c"}, msg.TemplateSeen{Name: "wan", Version: 9},
	} {
		cache.observe(in)
	}
	cache.replay(func(in msg.Input) { got = append(got, in) })
	want := []msg.Input{msg.TemplateSeen{Name: "ddim", Version: 7}, msg.TemplateSeen{Name: "wan", Version: 9}, msg.NodesListed{Nodes: []msg.NodeView{{ID: "a", Ready: true}, {ID: "b", Ready: true}}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the cache replays %+v, want %+v", got, want)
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
	for name, damage := range map[string]bool{"intact": false, "read ahead": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			h := newHarness()
			followed := &fakeFollower{}
			inStore := gangRecords("store", gang.Queued, "")
			h.kv = inStore
			followed.records = mergeRecords(gangRecords("copy", gang.Queued, ""))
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
			h.loop.cfg.Follower = followed
			found, err := h.loop.read(t.Context())
			if err != nil || len(found.Gangs) != 1 || found.Gangs[0].ID != want || followed.taken.Load() != 1 {
				t.Errorf("the leader loads %+v, want %s; error: %v", found.Gangs, want, err)
			}
		})
	}
}

// An agent that was paused mistakes the next leader's lanes for strays. A purge writes no record, so it needs its own
// leadership check.
func TestStrayLane_PurgedOnlyByLeader(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		purged := func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return slices.ContainsFunc(h.calls, func(c string) bool { return strings.HasPrefix(c, "purge ") })
		}
		stray := msg.LaneJobChanged{Job: msg.LaneJob{Job: "gangd.ddim.n.stray", Lane: gang.SealKey("").Installation().LaneID("stray", gang.Fence{}, 1, 0)}}
		h.withLock(func() { h.commitErr = errors.New("deposed") })
		h.loop.Observe(stray)
		time.Sleep(lingerTime) // the writer delays effects that are not urgent
		synctest.Wait()
		if purged() {
			t.Error("a deposed leader purges a lane")
		}
		time.Sleep(10 * time.Second) // virtual time
		h.waitForNextTerm(t, ctx)
		h.loop.Observe(stray)
		time.Sleep(lingerTime) // the writer delays effects that are not urgent
		synctest.Wait()
		if !purged() {
			t.Error("the leader did not purge the stray lane")
		}
	})
}

// An agent may not have noticed yet that it was deposed. Its census could lead an operator to purge the next leader's lanes.
func TestCensus_FailsOnDeposedLeader(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		if _, err := h.loop.Census(ctx); err != nil {
			t.Errorf("Census on the leader: %v", err)
		}
		h.withLock(func() { h.commitErr = errors.New("deposed") })
		if found, err := h.loop.Census(ctx); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("Census on a deposed leader = %+v, %v; want ErrNotLeading", found, err)
		}
	})
}
