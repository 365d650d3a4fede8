package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestFixedPort_FailsAfterRepeatedCollisions(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	w.laneIdle = time.Hour
	w.restart(2)
	w.until(2, "the leader schedules", w.core.step.Deciding)
	idleLanes := func() (n int) {
		for _, l := range w.core.lanes.All() {
			if l.State() == gang.LaneIdle && l.Gang() == "" {
				n++
			}
		}
		return n
	}
	w.submit(simSpec(4, 4))
	w.submit(simSpec(4, 4))
	w.until(2, "two idle lanes", func() bool { return idleLanes() == 2 })

	spec := simSpec(4, 4)
	spec.Reuse = gang.ReuseNever
	spec.Overrides = &gang.Overrides{Ports: map[string]int{"web": 8080}}
	g := w.core.gangs.Get(w.submit(spec))
	for attempt := 1; attempt <= maxPortCollisions; attempt++ {
		w.until(2, "an attempt", func() bool { return g.State() == gang.Launching && len(g.Attempts()) == attempt-1 })
		w.send(msg.LaneBlocked{Lane: g.Members()[0].Lane, Reason: "1 exhausted (network: reserved port collision gangd_web=8080)", Mismatch: true})
		if attempt == 1 && idleLanes() != 1 { // the gang needs the other lane's GPUs
			t.Fatalf("%d idle lanes are left, want 1", idleLanes())
		}
		w.tickFor(blockedLaneTimeout + time.Second)
	}
	w.until(2, "the failure", func() bool { return g.State() == gang.Failed })
	if !strings.Contains(g.Why(), "port 8080 (web)") {
		t.Errorf("the gang failed with %q", g.Why())
	}
}
