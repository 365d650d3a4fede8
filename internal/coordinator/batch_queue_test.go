package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// queueLane submits a gang that has no retries, and reports the lane of its last member as waiting in a batch queue.
func (w *world) queueLane(gpus int, bypassDenied bool) *gangs.Gang {
	spec := simSpec(gpus, 8)
	spec.InfraRetries = 0
	g := w.core.gangs.Get(w.submit(spec))
	lane := g.Members()[len(g.Members())-1].Lane
	w.send(msg.LanesQueued{Pool: "gpu", Lanes: []gang.LaneID{lane}, BypassDenied: bypassDenied})
	return g
}

func (w *world) wantNamesQueue(g *gangs.Gang) {
	w.t.Helper()
	s := w.core.reader.Describe(g, false, w.core.engine.Explainer(w.now))
	if !strings.Contains(s.Reason, "batch queue of Nomad's node pool gpu") {
		w.t.Errorf("the gang is %s with the reason %q, want it to name the queue", s.State, s.Reason)
	}
	if excluded := w.sizeOf("health.Judge.exclusions"); excluded > 0 || len(g.AvoidedNodes()) > 0 {
		w.t.Errorf("%d nodes are excluded, and the gang avoids %v, want no node to be blamed", excluded, g.AvoidedNodes())
	}
}

func TestBatchQueue_AGangKeepsItsPlace(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	g := w.queueLane(8, true)
	w.send(msg.LanesQueued{Pool: "other"})
	w.wait(3 * w.core.cfg.ReadyTimeout)
	w.wantNamesQueue(g)

	w.send(msg.LanesQueued{Pool: "gpu"})
	w.wait(time.Second)
	w.wantSuccessInAttempt(g.ID(), 1)
}

func TestBatchQueue_EndsAnAttemptWithoutBlame(t *testing.T) {
	for name, wait := range map[string]func(*world) *gangs.Gang{
		"a new lane would bypass the queue": func(w *world) *gangs.Gang {
			g := w.queueLane(8, false)
			w.wait(time.Second)
			return g
		},
		"another member holds its node": func(w *world) *gangs.Gang {
			g := w.queueLane(16, true)
			w.send(msg.LaneJobChanged{Job: msg.LaneJob{Lane: g.Members()[0].Lane, Allocation: "placed"}})
			w.wait(w.core.cfg.ReadyTimeout + time.Second)
			return g
		},
		"the queue does not move for an hour": func(w *world) *gangs.Gang {
			g := w.queueLane(8, true)
			w.wait(time.Hour + time.Second)
			return g
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 2, 2)
			g := wait(w)
			w.wantVerdict(g.ID(), failure.NomadUnavailable, gang.PartyService, 0)
			w.wantNamesQueue(g)
			w.wantSuccessInAttempt(g.ID(), 2)
		})
	}
}
