package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestEndWithMemberZero_CompletesTheWorker(t *testing.T) {
	for name, scenario := range map[string]func(w *world, head, worker *simKeeper){
		"before the head's upload ends": func(w *world, head, worker *simKeeper) {
			w.send(msg.KeeperRanksDone{Keeper: head.id(), Run: head.run})
			w.until(2, "the worker stops", func() bool { return worker.state != msg.KeeperBusy })
			w.succeed(head)
		},
		"after a lost order and a failover": func(w *world, head, worker *simKeeper) {
			worker.disconnected = true
			w.send(msg.KeeperRanksDone{Keeper: head.id(), Run: head.run})
			w.succeed(head)
			head.replay = append(head.replay, msg.KeeperRanksDone{Keeper: head.id(), Run: head.run})
			g := w.core.gangs.OfRun(head.run)
			w.until(2, "the head is done", func() bool { return !g.HasUnfinishedMemberOn(g.Lanes()[0]) })
			worker.disconnected = false
			w.restart(2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 2, 2)
			spec := simSpec(16, 8)
			w.noProtocol = true
			w.runSteps = 1 << 30
			spec.EndWithMemberZero = true
			id := w.submit(spec)
			w.until(2, "the gang runs", func() bool { return w.state(id) == gang.Running })
			g := w.core.gangs.Get(id)
			head := w.keepers[g.Members()[0].Lane]
			worker := w.keepers[g.Members()[1].Lane]
			w.send(msg.KeeperRanksDone{Keeper: worker.id(), Run: worker.run})
			if g.EndedByMemberZero() {
				t.Fatal("a worker ended the gang")
			}
			scenario(w, head, worker)
			w.until(2, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded })
		})
	}
}

func TestStatus_HeadDoneAndWorkerExit(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.noProtocol = true
	w.runSteps = 1 << 30
	id := w.submit(simSpec(16, 8))
	w.until(2, "the gang runs", func() bool { return w.state(id) == gang.Running })
	g := w.core.gangs.Get(id)
	w.succeed(w.keepers[g.Members()[0].Lane])
	w.until(2, "only the head is done", func() bool {
		members := w.core.View().Gang(id).Lanes
		return members[0].Done && !members[1].Done
	})
	worker := w.keepers[g.Members()[1].Lane]
	w.send(msg.KeeperError{Keeper: worker.id(), Run: worker.run, Rank: 8, Class: "exit", Retryable: true, Message: "exited with code 1", ExitCode: 1})
	if want := "rank 8: exited with code 1"; g.Why() != want {
		t.Errorf("got %q, want %q", g.Why(), want)
	}
}
