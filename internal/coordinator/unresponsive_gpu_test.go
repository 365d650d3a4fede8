package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// reportUnresponsive sends the inventory of the last member's node, with or without a timeout of GPU 5.
func (w *world) reportUnresponsive(g *gangs.Gang, unresponsive bool) {
	gpus := w.nodes[w.nodeIndex(g.Members()[len(g.Members())-1].Node)].gpus()
	gpus[5].Healthy = !unresponsive
	gpus[5].Unresponsive = unresponsive
	w.send(msg.Inventory{GPUs: gpus})
}

// unresponsiveGPUWorld runs a gang of two members on a cluster of three nodes, and reports one of its GPUs as unresponsive.
func unresponsiveGPUWorld(t *testing.T, noProtocol bool) (*world, *gangs.Gang) {
	w := readyWorld(t, 1, 3, 3)
	w.noProtocol = noProtocol
	g := w.core.gangs.Get(w.startLongRun(simSpec(16, 8)))
	w.reportUnresponsive(g, true)
	return w, g
}

func (w *world) wantGPUBlamed(g *gangs.Gang) {
	w.t.Helper()
	if len(g.Attempts()) != 1 {
		w.t.Fatalf("the gang is %s after attempts %+v", g.State(), g.Attempts())
	}
	a := g.Attempts()[0]
	if a.Failure != string(failure.GPUUnresponsive) || a.Party != gang.PartyNode || !mentions(a.Why, "GPU 5 of member 1") {
		w.t.Errorf("got %+v", a)
	}
	w.until(3, "the second attempt", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
	if g.Failures() != 0 {
		w.t.Errorf("the gang spent %d retries", g.Failures())
	}
}

func TestUnresponsiveGPU_RequeuesAGangWithoutProgressReports(t *testing.T) {
	w, g := unresponsiveGPUWorld(t, true)
	w.elapse(unresponsiveLimit - time.Minute)
	w.reportUnresponsive(g, false)
	w.reportUnresponsive(g, true)
	w.elapse(unresponsiveLimit - time.Minute)
	if g.State() != gang.Running {
		t.Fatalf("a response from the GPU did not reset the time limit: %s", g.Why())
	}
	w.reportUnresponsive(g, true)
	w.elapse(time.Minute)
	w.wantGPUBlamed(g)
}

func TestUnresponsiveGPU_StopsAGangOnlyOnceItStalls(t *testing.T) {
	w, g := unresponsiveGPUWorld(t, false)
	for step := 101; step <= 103; step++ {
		w.reportRankSteps(g.ID(), step, 1000, unchanged)
		w.elapse(unresponsiveLimit + time.Minute)
		if g.State() != gang.Running {
			t.Fatalf("stopped after step %d: %s", step, g.Why())
		}
	}
	for end := w.now.Add(2 * time.Hour); g.State() == gang.Running && w.now.Before(end); {
		w.elapse(time.Second)
	}
	w.wantGPUBlamed(g)
}

func TestUnresponsiveGPU_ExplainsAPeersCrash(t *testing.T) {
	w, g := unresponsiveGPUWorld(t, false)
	w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Message: "SIGABRT"})
	w.wantGPUBlamed(g)
}

func TestUnresponsiveGPU_FreeAttemptsAreLimited(t *testing.T) {
	w := readyWorld(t, 1, 1, 1)
	g := w.core.gangs.Get(w.startLongRun(simSpec(8, 8)))
	for attempt := 1; attempt <= maxUnresponsiveAttempts+1; attempt++ {
		w.until(1, "the next attempt", func() bool { return g.Attempt() == attempt && g.State() == gang.Running })
		w.reportUnresponsive(g, true)
		w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()})
		if want := btoi(attempt > maxUnresponsiveAttempts); g.Failures() != want {
			t.Fatalf("attempt %d: spent %d retries, want %d", attempt, g.Failures(), want)
		}
		w.reportUnresponsive(g, false)
	}
}
