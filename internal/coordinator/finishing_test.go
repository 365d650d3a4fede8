package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// finishingWorld has a gang whose program has succeeded, and whose nodes have yet to upload its files.
func finishingWorld(t *testing.T, nodes, members int) (*world, gang.ID, []*simKeeper) {
	w, id, keepers := programWorld(t, nodes, members)
	for _, k := range keepers {
		w.exitAndReport(k, 0)
	}
	w.runWithReports(time.Second)
	w.wantAttempt(id, gang.Finishing, 1)
	return w, id, keepers
}

func TestFinishing_HoldsNoGPUsAndIsNoVictim(t *testing.T) {
	w, id, keepers := finishingWorld(t, 2, 2)
	if reason := w.core.View().Gang(id).Reason; reason != "" {
		t.Errorf("a short upload should have no wait reason, but has: %s", reason)
	}
	w.startGang(2, tierSpec("interactive", 16, 8))
	w.wantOwnExit(id, keepers, 0)
}

func TestFinishing_WaitsForEveryUploadAcrossFailovers(t *testing.T) {
	w, id, keepers := finishingWorld(t, 2, 2)
	for _, k := range keepers {
		w.runWithReports(5 * time.Minute)
		w.restart(2)
		w.runWithReports(5 * time.Minute)
		w.wantAttempt(id, gang.Finishing, 1)
		w.wantWaitReason(id, client.WaitBlobStore, "is uploading its files")
		w.upload(k, k.run)
	}
	w.flush()
	w.wantAttempt(id, gang.Succeeded, 1)
	if r := w.core.gangs.Get(id).Record(); len(r.Outputs) != 2 || r.MoreOutput || r.Partial != nil {
		t.Errorf("the record is %+v", r)
	}
}

func TestFinishing_WaitsForTheUploadOfAnEarlierAttempt(t *testing.T) {
	w, id, keepers := programWorld(t, 1, 1)
	earlier := keepers[0].run
	w.exit(keepers[0], 1)
	w.stopTask(keepers[0], "drained")
	g := w.core.gangs.Get(id)
	w.until(2, "a second attempt", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
	k := w.keepers[g.Members()[0].Lane]
	w.exitAndReport(k, 0)
	w.flush()
	w.upload(k, k.run)
	for range 2 {
		w.runWithReports(5 * time.Minute)
		w.wantAttempt(id, gang.Finishing, 2)
		w.restart(2)
	}
	w.upload(k, earlier)
	w.runWithReports(10 * time.Second)
	w.wantAttempt(id, gang.Succeeded, 2)
	if !w.core.gangs.Get(id).Record().MoreOutput {
		t.Error("the output lacks the earlier attempt")
	}
}

func TestFinishing_RunsAgainIfTheOnlyCopyIsLost(t *testing.T) {
	for _, failover := range []bool{false, true} {
		w, id, keepers := finishingWorld(t, 5, 2)
		w.upload(keepers[0], keepers[0].run)
		w.disconnect(keepers[1])
		if failover {
			w.restart(2)
		}
		w.runWithReports(110 * time.Second)
		w.wantAttempt(id, gang.Finishing, 1)
		w.wantWaitReason(id, client.WaitBlobStore, "its node does not report them")
		g := w.core.gangs.Get(id)
		w.until(2, "a second attempt", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
		w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
		for _, m := range g.Members() {
			k := w.keepers[m.Lane]
			w.exitAndReport(k, 0)
			w.upload(k, k.run)
		}
		w.await(id, gang.Succeeded)
	}
}

func TestFinishing_OutlastsOtherFaults(t *testing.T) {
	for name, fault := range map[string]func(*world, *simKeeper){
		"a restart of the driver plugin": func(w *world, k *simKeeper) {
			w.disconnect(k)
			w.runWithReports(90 * time.Second)
			w.reconnectNode(k.node)
		},
		"an upgrade of Nomad that the keeper outlives": func(w *world, k *simKeeper) {
			k.node.silent = true
			w.send(msg.DriverDown{UUIDs: k.node.uuids})
			w.runWithReports(4 * time.Minute)
			w.reconnectNode(k.node)
		},
		"the loss of a node that has uploaded": func(w *world, k *simKeeper) {
			w.upload(k, k.run)
			w.disconnect(k)
			w.runWithReports(10 * time.Minute)
		},
		"an outage of the store": func(w *world, k *simKeeper) {
			w.storeDown = true
			k.node.spool.uploads[0].Problem = "connection refused"
			w.runWithReports(10 * time.Minute)
			w.restart(2)
			w.runWithReports(10 * time.Minute)
			w.wantWaitReason(k.run.Gang, client.WaitBlobStore, "cannot upload", "connection refused")
			w.storeDown = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id, keepers := finishingWorld(t, 5, 2)
			fault(w, keepers[0])
			w.wantOwnExit(id, keepers, 0)
		})
	}
}

func TestStatus_ShowsTheUploadOfAFailedGang(t *testing.T) {
	w, id, keepers := programWorld(t, 1, 1)
	w.exitAndReport(keepers[0], 7)
	w.runWithReports(5 * time.Minute)
	if s := w.core.View().Gang(id); s.State != gang.Failed || !s.AwaitsUpload {
		t.Errorf("the gang is %s, and awaits its upload: %v", s.State, s.AwaitsUpload)
	}
	w.upload(keepers[0], keepers[0].run)
	w.flush()
	if w.core.View().Gang(id).AwaitsUpload {
		t.Error("the gang awaits a finished upload")
	}
}

func TestFinishing_CanBeCancelledOnlyWhileItsUploadIsStuck(t *testing.T) {
	w, id, keepers := finishingWorld(t, 1, 1)
	if err := w.requestErr(msg.CancelRequest{ID: id, Reply: 901}); !errors.Is(err, gang.ErrTerminal) {
		t.Errorf("during a healthy upload: %v", err)
	}
	keepers[0].node.spool.uploads[0].Problem = "connection refused"
	w.runWithReports(time.Second)
	w.must(w.requestErr(msg.CancelRequest{ID: id, Reply: 901}))
	w.wantAttempt(id, gang.Cancelled, 1)
	if r := w.core.gangs.Get(id).Record(); len(r.PartialAttempts()) != 1 {
		t.Errorf("downloads do not wait for its files: %+v", r)
	}
}

func TestDependent_AvoidsAKeeperThatCannotReadItsInput(t *testing.T) {
	w, id, keepers := finishingWorld(t, 2, 1)
	w.upload(keepers[0], keepers[0].run)
	w.await(id, gang.Succeeded)
	for input, attempts := range map[string]int{"": 1, "model": 2} {
		g := w.core.gangs.Get(w.submit(stageSpec("next", "", gang.Dependency{Gang: string(id), Input: input})))
		w.until(2, "a keeper", func() bool { return len(g.Members()) > 0 && w.keepers[g.Members()[0].Lane] != nil })
		old := w.keepers[g.Members()[0].Lane]
		hello := w.inbox[string(old.lane)][0].(msg.KeeperAdmit)
		hello.Protocol = gang.DeliveryProtocol - 1
		w.inbox[string(old.lane)][0] = hello

		w.await(g.ID(), gang.Running)
		moved := g.Members()[0].Node != old.node.id
		if g.Attempt() != attempts || g.Failures() != 0 || moved != (attempts > 1) {
			t.Errorf("input %q: attempt %d after %d failures; moved: %t", input, g.Attempt(), g.Failures(), moved)
		}
	}
}
