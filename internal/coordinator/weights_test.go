package coordinator

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

var cachedPin = gang.Pin{Kind: gang.PinModel, Name: "ddim", Digest: strings.Repeat("a", 64), Bytes: 1 << 30}

// pinnedWorld has cachedPin on every node, and returns a gang that needs all of them.
func pinnedWorld(t *testing.T, nodes int) (*world, gang.Spec) {
	w := modelWorld(t, nodes)
	for _, n := range w.nodes {
		w.tell(CacheReported{UUIDs: n.uuids, Report: weights.Report{
			CapacityBytes: 1 << 40, Copies: []weights.Copy{{Digest: cachedPin.Digest, State: weights.Ready}},
		}})
	}
	spec := simSpec(8*nodes, 8)
	spec.Pins = gang.Pins{cachedPin}
	return w, spec
}

func unusableWeights(l *lane, run Run) KeeperError {
	return KeeperError{Keeper: l.keeper(), Run: run, Class: weights.ErrorClass, Retryable: true, Message: "modified"}
}

// expectRepair checks that the attempt spent no retry, and that every node verifies its copy.
func (w *world) expectRepair(g *entry) {
	w.t.Helper()
	if g.failure != failure.WeightsUnusable || g.rec.Failures != 0 {
		w.t.Errorf("the attempt ended with %q, and spent %d retries", g.failure, g.rec.Failures)
	}
	for _, n := range w.core.View().Weights(cachedPin.Digest).Nodes {
		if n.State == weights.Ready {
			w.t.Errorf("%s does not verify its copy", n.Name)
		}
	}
}

func TestModifiedWeightsInAReusedLaneSpendNoRetry(t *testing.T) {
	w, spec := pinnedWorld(t, 1)
	w.await(w.submit(spec), gang.Succeeded)
	g := w.core.gangs.get(w.submit(spec))
	w.tell(unusableWeights(g.lanes[0], g.run()))
	w.expectRepair(g)
}

func TestEveryMemberWithModifiedWeightsIsRepaired(t *testing.T) {
	w, spec := pinnedWorld(t, 2)
	g := w.core.gangs.get(w.submit(spec))
	for _, l := range g.lanes {
		w.until(2, "admission", func() bool { return l.reached >= partAdmitted })
	}
	for _, l := range g.lanes {
		w.tell(unusableWeights(l, g.run()))
	}
	w.expectRepair(g)
}

func TestWeightsDiscardedDuringARunSpendNoRetry(t *testing.T) {
	for _, peerFirst := range []bool{false, true} {
		w, spec := pinnedWorld(t, 2)
		id, _ := w.running(2, spec)
		g := w.core.gangs.get(id)
		if peerFirst {
			w.tell(KeeperError{Keeper: g.lanes[1].keeper(), Run: g.run(), Class: ClassPeerLost, Retryable: true})
		}
		for _, l := range g.lanes {
			w.tell(unusableWeights(l, g.run()))
		}
		w.expectRepair(g)
	}
}

func TestAnIdleLaneWithDiscardedWeightsIsClosed(t *testing.T) {
	w, spec := pinnedWorld(t, 1)
	id := w.submit(spec)
	w.await(id, gang.Succeeded)
	l := w.core.lanes.all()[0]
	if w.tell(unusableWeights(l, Run{id, 1})); l.rec.State == gang.LaneIdle {
		t.Error("the lane can still be reused")
	}
}
