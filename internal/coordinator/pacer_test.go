package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// pacedWorld returns a world that opens one lane at a time, and submits a one-node gang in each of the tiers.
func pacedWorld(t *testing.T, tiers ...string) (*world, []gang.ID) {
	w := readyWorld(t, 1, len(tiers), 2)
	w.core.cfg.MaxOpening = 1
	w.core.cfg.AuditTimers = false // the audit's scan would extend the start barrier's deadline
	var ids []gang.ID
	for _, tier := range tiers {
		spec := simSpec(8, 8)
		spec.Tier = tier
		ids = append(ids, w.submit(spec))
	}
	return w, ids
}

func TestLaneOpening_FollowsTierOrderWithinTheLimit(t *testing.T) {
	w, ids := pacedWorld(t, "background", "background", "production", "interactive", "production")
	var order []gang.ID
	w.until(2, "all lanes are submitted", func() bool {
		unplaced := 0
		for _, j := range w.jobs {
			if j.started {
				continue
			}
			unplaced++
			if id := w.core.lanes.Get(j.order.Lane).Gang(); !slices.Contains(order, id) {
				order = append(order, id)
			}
		}
		if unplaced > 1 {
			t.Fatalf("%d jobs wait in Nomad", unplaced)
		}
		return len(order) == len(ids)
	})
	if want := []gang.ID{ids[0], ids[3], ids[2], ids[4], ids[1]}; !slices.Equal(order, want) {
		t.Errorf("opened %v, want %v", order, want)
	}
}

func TestReadyTimeout_ExcludesTheWaitForNomad(t *testing.T) {
	w, ids := pacedWorld(t, "production", "production")
	g := w.core.gangs.Get(ids[1])
	if reason := w.statusOf(g, false).Reason; !strings.Contains(reason, "lanes_opening") {
		t.Errorf("the reason %q does not name the limit", reason)
	}
	w.now = w.now.Add(w.core.cfg.ReadyTimeout + time.Second)
	w.send(msg.Tick{})
	w.until(2, "success", func() bool { return w.state(ids[1]) == gang.Succeeded })
	if g.Attempt() != 1 {
		t.Errorf("the gang took %d attempts", g.Attempt())
	}
}

func TestLaneOpening_SkipsLaneOfACancelledGang(t *testing.T) {
	w, ids := pacedWorld(t, "production", "production")
	w.send(msg.CancelRequest{ID: ids[1]})
	w.until(2, "all lanes are gone", func() bool { return w.core.lanes.Count() == 0 })
	if opened := w.counts["msg.LaneOpened"]; opened != 1 {
		t.Errorf("%d lanes were opened, want 1", opened)
	}
}

// A busy leader can start to schedule before its first tick.
func TestReadyTimeout_ExcludesTheWaitAfterAFailover(t *testing.T) {
	w, ids := pacedWorld(t, "production", "production", "production", "production", "production")
	w.maxOpening = 1
	w.restart(2)
	w.core.cfg.AuditTimers = false
	w.core.step.BeginDeciding()
	for range w.core.cfg.ReadyTimeout/time.Second + 5 {
		w.now = w.now.Add(time.Second)
		w.core.Step(w.now, msg.Tick{})
	}
	if g := w.core.gangs.Get(ids[4]); !g.AwaitsDispatch() || !g.ReadyBy().After(w.now) {
		t.Errorf("the last gang is %s, and its barrier ends in %s: %s", g.State(), g.ReadyBy().Sub(w.now), g.Why())
	}
}
