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

func TestWhatAFollowerHasSeenIsToldAsAList(t *testing.T) {
	s := newNomadCache()
	var told []msg.Input
	s.replay(func(in msg.Input) { told = append(told, in) })
	if len(told) > 0 {
		t.Errorf("before Nomad was heard it tells %v", told)
	}
	for _, in := range []msg.Input{
		msg.NodeChanged{Node: msg.NodeView{ID: "old"}}, msg.TemplateSeen{Name: "wan", Version: 3}, msg.TemplateSeen{Name: "ddim", Version: 7},
		msg.NodesListed{Nodes: []msg.NodeView{{ID: "b", Ready: true}, {ID: "a"}, {ID: "c"}}},
		msg.LaneJobsListed{}, // older than what the leader wrote
		msg.NodeChanged{Node: msg.NodeView{ID: "a", Ready: true}}, msg.NodeRemoved{ID: "c"}, msg.TemplateSeen{Name: "wan", Version: 9},
	} {
		s.observe(in)
	}
	s.replay(func(in msg.Input) { told = append(told, in) })
	want := []msg.Input{msg.TemplateSeen{Name: "ddim", Version: 7}, msg.TemplateSeen{Name: "wan", Version: 9}, msg.NodesListed{Nodes: []msg.NodeView{{ID: "a", Ready: true}, {ID: "b", Ready: true}}}}
	if !reflect.DeepEqual(told, want) {
		t.Errorf("it tells %+v, want %+v", told, want)
	}
}

// copied is a follower that has what a store had when it was made.
type copied struct {
	records []recovery.KV
	taken   atomic.Int64
}

func (c *copied) Fill(context.Context) error { return nil }
func (c *copied) Follow(ctx context.Context) { <-ctx.Done() }

func (c *copied) Take(context.Context) ([]recovery.KV, error) {
	c.taken.Add(1)
	return c.records, nil
}

// TestATakeOverReadsWhatWasFollowed, and all records where one of those is damaged:
// a follower does not hear of what was put right by hand.
func TestATakeOverReadsWhatWasFollowed(t *testing.T) {
	for name, damage := range map[string]bool{"sound": false, "read ahead": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			b := newBench()
			followed := &copied{}
			inStore := aGang("store", gang.Queued, "")
			b.kv = inStore
			followed.records = records(aGang("copy", gang.Queued, ""))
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
				t.Errorf("it takes %+v over, want %s: %v", found.Gangs, want, err)
			}
		})
	}
}

// TestAStrayLaneIsPurgedByTheLeaderAlone: an agent that was stopped for a while takes
// the lanes of the next leader for strays, and writes nothing before it purges them.
func TestAStrayLaneIsPurgedByTheLeaderAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		purged := func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return slices.ContainsFunc(b.calls, func(c string) bool { return strings.HasPrefix(c, "purge ") })
		}
		stray := msg.LaneJobChanged{Job: msg.LaneJob{Job: "gangd.ddim.n.stray", Lane: gang.SealKey("").Installation().LaneID("stray", gang.Fence{}, 1, 0)}}
		b.set(func() { b.fail = errors.New("deposed") })
		b.loop.Observe(stray)
		time.Sleep(linger) // for what nobody waits for
		synctest.Wait()
		if purged() {
			t.Error("a deposed leader purges a lane")
		}
		time.Sleep(10 * time.Second) // virtual
		b.decidesAgain(t, ctx)
		b.loop.Observe(stray)
		time.Sleep(linger) // for what nobody waits for
		synctest.Wait()
		if !purged() {
			t.Error("the leader does not purge it")
		}
	})
}

// TestACensusIsTheLeaders: by that of an agent that was deposed and has not noticed,
// somebody would purge the lanes of the next one.
func TestACensusIsTheLeaders(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		if _, err := b.loop.Census(ctx); err != nil {
			t.Errorf("the leader's: %v", err)
		}
		b.set(func() { b.fail = errors.New("deposed") })
		if found, err := b.loop.Census(ctx); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("that of a deposed leader: %+v, %v", found, err)
		}
	})
}
