package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

var fullDisk = msg.DiskPressure{Problem: "disk pressure: 3 MiB free"}

func filledBy(k *simKeeper) msg.DiskPressure {
	return msg.DiskPressure{Problem: fullDisk.Problem, Lane: k.id().Lane, Use: "900 GiB", Offender: true}
}

func noRetrySpec(gpus, perNode int) gang.Spec {
	spec := simSpec(gpus, perNode)
	spec.InfraRetries = 0
	return spec
}

// awaitAttemptEnd waits until the run's attempt has ended.
func (w *world) awaitAttemptEnd(run msg.Run) {
	w.t.Helper()
	g := w.core.gangs.Get(run.Gang)
	w.until(2, "the attempt is over", func() bool { return g.Attempt() > run.Attempt || !g.State().Placed() })
}

func TestDiskPressure_NodeTakesNoGangsUntilItEnds(t *testing.T) {
	w := modelWorld(t, 1)
	w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1) // leaves a warm lane
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids, Disk: fullDisk})
	id := w.submit(simSpec(8, 8))
	w.until(2, "the idle lane is closed", func() bool { return w.core.lanes.Count() == 0 })
	if n := w.firstNode(); n.State != client.NodeUnhealthy || n.FailedCheck != string(cluster.CheckDisk) || n.Why != fullDisk.Problem {
		t.Errorf("the node is %+v", n)
	}
	w.wantWaitReason(id, client.WaitCapacity, "disk pressure")
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids})
	w.wantSuccessInAttempt(id, 1)
}

func TestDiskPressure_StopsOnlyTheOffender(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	w.runSteps = 300
	bystander, _ := w.startGang(2, noRetrySpec(2, 2))
	spec := checkpointedSpec("production", 4, 4)
	spec.InfraRetries = 0
	id, keepers := w.startGang(2, spec)
	w.until(2, "a checkpoint", func() bool { return len(w.core.gangs.Get(id).SavedCheckpoints()) > 0 })

	large := filledBy(keepers[0])
	large.Offender = false
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids, Disk: large})
	w.wantProblem(string(id), "900 GiB")
	w.wantRunning(id)

	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids, Disk: filledBy(keepers[0])})
	w.await(id, gang.Failed)
	w.wantVerdict(id, failure.DiskExceeded, gang.PartyGang, 1)
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "900 GiB", "3 MiB", "ephemeral_disk") {
		t.Errorf("why = %q", why)
	}
	w.wantSuccessInAttempt(bystander, 1)

	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids})
	w.wantNoConditions()
	next := checkpointedSpec("production", 4, 4)
	next.Checkpoint.ResumeFrom = id
	w.wantSuccessInAttempt(w.submit(next), 1)
	if w.counts["resumed"] != 1 {
		t.Errorf("%d members resumed", w.counts["resumed"])
	}
}

// The gang that uses the most disk may be an ordinary training job on a node that was already nearly full, so it gets
// another attempt.
func TestDiskPressure_OffenderRetriesElsewhere(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	full := keepers[0].node
	w.send(msg.DriverUp{UUIDs: full.uuids, Disk: filledBy(keepers[0])})
	w.send(msg.DriverUp{UUIDs: full.uuids})
	w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	if g := w.core.gangs.Get(id); g.Failures() != 1 || g.Members()[0].Node == full.id {
		t.Errorf("the gang is %+v", g.Record())
	}
}

func TestDiskPressure_IdleLanesCloseBeforeAGangIsStopped(t *testing.T) {
	w := modelWorld(t, 1)
	w.runSteps = 1000
	id, keepers := w.startGang(2, noRetrySpec(4, 4))
	idle := w.startLongRun(simSpec(2, 2))
	w.send(w.cancelRequest(idle))
	w.await(idle, gang.Cancelled)
	report := msg.DriverUp{UUIDs: w.nodes[0].uuids, Disk: filledBy(keepers[0])}
	w.send(report)
	w.until(2, "the idle lane is closed", func() bool { return w.core.lanes.Count() == 1 })
	w.wantRunning(id)
	w.send(report)
	w.await(id, gang.Failed)
}

// The files that fill a reused lane's disk may belong to an earlier gang.
func TestDiskPressure_ReusedLaneGivesOneMoreAttempt(t *testing.T) {
	w := modelWorld(t, 1)
	w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1)
	id := w.startLongRun(noRetrySpec(8, 8))
	for range 2 {
		w.await(id, gang.Running)
		k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
		run := k.run
		w.send(msg.DriverUp{UUIDs: k.node.uuids, Disk: filledBy(k)})
		w.awaitAttemptEnd(run)
		w.send(msg.DriverUp{UUIDs: k.node.uuids})
	}
	w.wantVerdict(id, failure.DiskFull, gang.PartyNode, 1)
	if g := w.core.gangs.Get(id); g.State() != gang.Failed || g.Attempts()[1].Failure != string(failure.DiskExceeded) {
		t.Errorf("the gang is %+v", g.Record())
	}
}

func TestDiskPressure_AttributesFailures(t *testing.T) {
	crash := func(k *simKeeper) msg.Input { return msg.KeeperRankExit{Keeper: k.id(), Run: k.run} }
	byKeeper := func(k *simKeeper, p msg.DiskPressure) msg.Input {
		return msg.KeeperDiskPressure{Keeper: k.id(), Pressure: p}
	}
	byDriver := func(k *simKeeper, p msg.DiskPressure) msg.Input { return msg.DriverUp{UUIDs: k.node.uuids, Disk: p} }
	for name, c := range map[string]struct {
		reports func(k, peer *simKeeper) []msg.Input
		want    failure.Kind
	}{
		"no pressure": {func(k, _ *simKeeper) []msg.Input { return []msg.Input{crash(k)} }, failure.RunnerFailed},
		"before the driver's sample": {func(k, _ *simKeeper) []msg.Input {
			return []msg.Input{byKeeper(k, fullDisk), crash(k)}
		}, failure.DiskFull},
		"after the space was freed": {func(k, _ *simKeeper) []msg.Input {
			return []msg.Input{byDriver(k, fullDisk), byDriver(k, msg.DiskPressure{}), crash(k)}
		}, failure.DiskFull},
		"a peer reports first": {func(k, peer *simKeeper) []msg.Input {
			return []msg.Input{crash(peer), byKeeper(k, fullDisk)}
		}, failure.DiskFull},
		"an uncaught exception": {func(k, _ *simKeeper) []msg.Input {
			return []msg.Input{byKeeper(k, fullDisk), msg.KeeperError{Keeper: k.id(), Run: k.run, Class: "internal"}}
		}, failure.DiskFull},
		"its result cannot be staged": {func(k, _ *simKeeper) []msg.Input {
			return []msg.Input{byKeeper(k, fullDisk), msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeStoreFailed}}
		}, failure.DiskFull},
		"the offender dies by itself": {func(k, _ *simKeeper) []msg.Input {
			return []msg.Input{byKeeper(k, filledBy(k)), crash(k), byDriver(k, fullDisk)}
		}, failure.DiskExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 2, 2)
			id, keepers := w.startGang(2, noRetrySpec(16, 8))
			run := keepers[1].run
			for _, in := range c.reports(keepers[1], keepers[0]) {
				w.send(in)
			}
			w.awaitAttemptEnd(run)
			g := w.core.gangs.Get(id)
			if g.Attempts()[0].Failure != string(c.want) || (g.State() == gang.Failed) == (c.want == failure.DiskFull) {
				t.Errorf("want %s; the gang is %+v", c.want, g.Record())
			}
		})
	}
}

func TestDiskPressure_LaneThatCannotStartSpendsNoRetry(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	id := w.submit(noRetrySpec(8, 8))
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids, Disk: fullDisk})
	w.wantVerdict(id, failure.NodeExcluded, gang.PartyNode, 0)
}

func TestDiskPressure_OldEvidenceExplainsNothing(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	spec := noRetrySpec(8, 8)
	w.runSteps = 1000
	id, keepers := w.startGang(2, spec)
	w.send(msg.KeeperDiskPressure{Keeper: keepers[0].id(), Pressure: fullDisk})
	w.tickFor(2 * time.Minute)
	w.failAttempt(keepers[0], "crash")
	w.wantVerdict(id, failure.RunnerFailed, gang.PartyGang, 1)
}

// A program can fill a disk in a place whose usage is not measured.
func TestDiskPressure_FreeAttemptsAreLimited(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	g := w.core.gangs.Get(w.startLongRun(noRetrySpec(8, 8)))
	var got []failure.Kind
	for !g.State().Terminal() && len(got) < 10 {
		w.await(g.ID(), gang.Running)
		k := w.keepers[g.Members()[0].Lane]
		w.send(msg.KeeperDiskPressure{Keeper: k.id(), Pressure: fullDisk})
		w.failAttempt(k, "crash")
		got = append(got, failure.Kind(g.Attempts()[len(got)].Failure))
	}
	if want := []failure.Kind{failure.DiskFull, failure.DiskFull, failure.DiskFull, failure.RunnerFailed}; !slices.Equal(got, want) {
		t.Errorf("attempts ended with %v, want %v", got, want)
	}
}
