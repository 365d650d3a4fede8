package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

var cachedPin = gang.Pin{Kind: gang.PinModel, Name: "ddim", Digest: strings.Repeat("a", 64), Bytes: 1 << 30}

// pinnedWorld returns a world with cachedPin on every node, and a gang that needs all the nodes.
func pinnedWorld(t *testing.T, nodes int) (*world, gang.Spec) {
	w := modelWorld(t, nodes)
	for _, n := range w.nodes {
		w.send(msg.CacheReported{UUIDs: n.uuids, Report: weights.Report{
			CapacityBytes: 1 << 40, Copies: []weights.Copy{{Digest: cachedPin.Digest, State: weights.Ready}},
		}})
	}
	spec := simSpec(8*nodes, 8)
	spec.Pins = gang.Pins{cachedPin}
	return w, spec
}

func unusableWeights(l *lanes.Lane, run msg.Run) msg.KeeperError {
	return msg.KeeperError{Keeper: l.Keeper(), Run: run, Class: weights.ErrorClass, Retryable: true, Message: "modified"}
}

// wantRepair checks that the attempt spent no retry, and that every node verifies its copy.
func (w *world) wantRepair(g *gangs.Gang) {
	w.t.Helper()
	if g.Failure() != failure.WeightsUnusable || g.Failures() != 0 {
		w.t.Errorf("the attempt ended with %q, and spent %d retries", g.Failure(), g.Failures())
	}
	for _, n := range w.core.View().Weights(cachedPin.Digest).Nodes {
		if n.State == weights.Ready {
			w.t.Errorf("%s does not verify its copy", n.Name)
		}
	}
}

func TestModifiedWeights_InAReusedLaneSpendNoRetry(t *testing.T) {
	w, spec := pinnedWorld(t, 1)
	w.await(w.submit(spec), gang.Succeeded)
	g := w.core.gangs.Get(w.submit(spec))
	w.send(unusableWeights(g.Lanes()[0], g.Run()))
	w.wantRepair(g)
}

func TestModifiedWeights_AreRepairedOnEveryMember(t *testing.T) {
	w, spec := pinnedWorld(t, 2)
	g := w.core.gangs.Get(w.submit(spec))
	for _, l := range g.Lanes() {
		w.until(2, "admission", func() bool { return l.Stage() >= lanes.Admitted })
	}
	for _, l := range g.Lanes() {
		w.send(unusableWeights(l, g.Run()))
	}
	w.wantRepair(g)
}

func TestDiscardedWeights_DuringARunSpendNoRetry(t *testing.T) {
	for _, peerFirst := range []bool{false, true} {
		w, spec := pinnedWorld(t, 2)
		id, _ := w.startGang(2, spec)
		g := w.core.gangs.Get(id)
		if peerFirst {
			w.send(msg.KeeperError{Keeper: g.Lanes()[1].Keeper(), Run: g.Run(), Class: msg.ClassPeerLost, Retryable: true})
		}
		for _, l := range g.Lanes() {
			w.send(unusableWeights(l, g.Run()))
		}
		w.wantRepair(g)
	}
}

func TestDiscardedWeights_CloseAnIdleLane(t *testing.T) {
	w, spec := pinnedWorld(t, 1)
	id := w.submit(spec)
	w.await(id, gang.Succeeded)
	l := w.core.lanes.All()[0]
	w.send(unusableWeights(l, msg.Run{Gang: id, Attempt: 1}))
	if l.State() == gang.LaneIdle {
		t.Error("the lane can still be reused")
	}
}

func TestWeights_AreDownloadedElsewhereForAGangThatRefusesItsNode(t *testing.T) {
	w, spec := pinnedWorld(t, 2)
	w.send(msg.CacheReported{UUIDs: w.nodes[1].uuids, Report: weights.Report{CapacityBytes: 1 << 40}})
	spec.GPUs = 8
	g := w.core.gangs.Get(w.submit(spec))
	for range 2 {
		w.await(g.ID(), gang.Running)
		w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Message: "broken node"})
	}
	w.until(2, "a download or another attempt", func() bool {
		state, _ := w.core.caches.Tree().State(w.now, "node-1", cachedPin.Digest)
		return state == weights.Downloading || g.Attempt() > 2
	})
	if s := w.core.View().Gang(g.ID()); s.Code != client.WaitWeights {
		t.Fatalf("attempt %d is %s on %v: %s: %s", s.Attempt, s.State, s.Members, s.Code, s.Reason)
	}
	w.tickFor(3 * time.Minute)
	if g.Attempt() < 3 {
		t.Errorf("a download that never ends keeps the gang in attempt %d", g.Attempt())
	}
}

func TestUnmatchedGang_ReportsConstraintBeforeDownload(t *testing.T) {
	w, spec := pinnedWorld(t, 1)
	w.send(msg.CacheReported{UUIDs: w.nodes[0].uuids, Report: weights.Report{CapacityBytes: 1 << 40}})
	w.setDatacenters("here")
	template := msg.Template{Version: w.version, Requirements: new(onlyDatacenter("not-here"))}
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: 1})
	w.must(w.answers[1].Err)
	s := w.answers[1].Statuses[0]
	if s.Code != client.WaitConstraint || !mentions(s.Reason, "not-here") || mentions(s.Reason, "on disk") {
		t.Errorf("the gang is accepted with the code %q: %s", s.Code, s.Reason)
	}
}
