package coordinator

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

const checkInterval = 30 * time.Second

// requireCheck restarts the leader with a required_check block.
func (w *world) requireCheck(on ...check.Trigger) {
	w.requiredCheck = check.Requirement{On: on, Interval: checkInterval}
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
}

// submitCheck submits the only due check, as the leader's loop would.
func (w *world) submitCheck() *gangs.Gang {
	w.t.Helper()
	due := w.core.View().DueChecks()
	if len(due) != 1 {
		w.t.Fatalf("due checks: %v, want one", due)
	}
	spec := simSpec(len(due[0].UUIDs), 0)
	spec.Nodes = []string{due[0].Node}
	spec.Checks = due[0].UUIDs
	spec.InfraRetries = 0
	return w.core.gangs.Get(w.submit(spec))
}

func (w *world) gpusAwaitingCheck() (uuids []string) {
	for _, n := range w.core.View().Nodes() {
		for _, gpu := range n.GPUs {
			if gpu.AwaitsCheck {
				uuids = append(uuids, gpu.UUID)
			}
		}
	}
	return uuids
}

func (w *world) awaitAllChecked() {
	w.until(2, "all GPUs are checked", func() bool { return len(w.gpusAwaitingCheck()) == 0 })
}

func TestRequiredCheck_NewNodeTakesNoGangUntilItPasses(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	running := w.startLongRun(simSpec(8, 8))
	w.requireCheck(check.OnJoin)
	waiting := w.submit(simSpec(8, 8))
	w.nodes = append(w.nodes, &simNode{id: "node-1", uuids: strings.Fields("n0 n1 n2 n3 n4 n5 n6 n7")})
	w.reportHost(w.nodes[1])
	w.send(msg.NodeChanged{Node: w.nodeView(1, 2)})
	w.until(2, "a check is due", func() bool { return len(w.core.View().DueChecks()) > 0 })
	if w.state(waiting) != gang.Queued || w.state(running) != gang.Running || !slices.Equal(w.gpusAwaitingCheck(), w.nodes[1].uuids) {
		t.Fatalf("the gangs are %s and %s, and %v await a check", w.state(running), w.state(waiting), w.gpusAwaitingCheck())
	}
	id := w.submitCheck().ID()
	w.until(2, "the check runs", func() bool { return w.state(id) == gang.Running })
	w.requireCheck(check.OnJoin)
	if len(w.core.View().DueChecks()) > 0 || w.state(waiting) != gang.Queued {
		t.Errorf("after a failover, %v are due and the waiting gang is %s", w.core.View().DueChecks(), w.state(waiting))
	}
	w.runSteps = simSteps
	w.awaitAllChecked()
	if w.state(id) != gang.Succeeded {
		t.Errorf("the GPUs were released although the check is %s", w.state(id))
	}
	w.until(2, "idle", func() bool { return w.state(running).Terminal() && w.state(waiting).Terminal() })
	w.requireCheck(check.OnJoin)
	if len(w.gpusAwaitingCheck()) > 0 {
		t.Errorf("%v are checked again after a failover", w.gpusAwaitingCheck())
	}
}

func TestRequiredCheck_FailureKeepsGPUsOutUntilTheFaultyOneIsQuarantined(t *testing.T) {
	w := readyWorld(t, 2, 1, 2)
	w.requireCheck(check.OnJoin)
	g := w.submitCheck()
	w.until(2, "running", func() bool { return g.State() == gang.Running })
	k := w.keepers[g.Members()[0].Lane]
	w.post(string(k.lane), msg.KeeperError{Keeper: k.id(), Run: k.run, Class: "check", Message: "GPU 3 computes wrong results"})
	w.until(2, "doctor reports the failed check", func() bool { return w.reportsCondition("GPU 3 computes wrong results") })
	w.requireCheck(check.OnJoin)
	if len(w.gpusAwaitingCheck()) != 8 || len(w.core.View().DueChecks()) > 0 {
		t.Fatalf("%v await a check, and %v are due before the interval", w.gpusAwaitingCheck(), w.core.View().DueChecks())
	}
	w.must(w.requestErr(msg.QuarantineRequest{UUID: "GPU-0-3", Reply: 901}))
	w.tickFor(firstCheckRetry + time.Second)
	g = w.submitCheck()
	if len(g.Spec().Checks) != 7 || slices.Contains(g.Spec().Checks, "GPU-0-3") {
		t.Errorf("the second check covers %v, want the 7 GPUs that are not quarantined", g.Spec().Checks)
	}
	w.awaitAllChecked()
	if w.core.View().Nodes()[0].Free != 7 || w.reportsCondition("required check") {
		t.Errorf("%d GPUs are free; conditions: %v", w.core.View().Nodes()[0].Free, w.core.View().Conditions())
	}
}

func TestRequiredCheck_RunsOnARecoveredGPUBesideAnotherGang(t *testing.T) {
	w := readyWorld(t, 3, 1, 2)
	w.requireCheck(check.OnFault)
	neighbor := w.core.gangs.Get(w.startLongRun(simSpec(4, 4)))
	index := slices.IndexFunc(w.nodes[0].uuids, func(u string) bool { return !slices.Contains(neighbor.Lanes()[0].UUIDs(), u) })
	gpus := w.nodes[0].gpus()
	gpus[index].Healthy = false
	gpus[index].Failed = true
	gpus[index].Reason = "XID 119"
	w.send(msg.Inventory{GPUs: gpus})
	if len(w.core.View().DueChecks()) > 0 {
		t.Fatal("a check is due while the GPU is still faulty")
	}
	w.send(msg.Inventory{GPUs: w.nodes[0].gpus()})
	g := w.submitCheck()
	w.until(2, "the check runs", func() bool { return g.State() == gang.Running })
	if !slices.Equal(g.Members()[0].GPUs, []int{index}) || neighbor.State() != gang.Running || neighbor.Attempt() != 1 {
		t.Errorf("the check runs on %v, want GPU %d; its neighbor is %+v", g.Members(), index, neighbor.Record())
	}
	w.runSteps = simSteps
	w.awaitAllChecked()
}

func TestRequiredCheck_FollowsAQuarantineUnlessDisabled(t *testing.T) {
	w := readyWorld(t, 4, 1, 2)
	w.requireCheck(check.OnQuarantine)
	for _, uuid := range w.nodes[0].uuids[:2] {
		w.must(w.requestErr(msg.QuarantineRequest{UUID: uuid, Reply: 901}))
		w.must(w.requestErr(msg.EndQuarantineRequest{GPU: uuid, Reply: 901}))
	}
	g := w.submitCheck()
	if err := w.requestErr(msg.EndQuarantineRequest{GPU: "GPU-0-0", Reply: 901}); !errors.Is(err, gang.ErrNoQuarantine) || len(w.gpusAwaitingCheck()) != 2 {
		t.Fatalf("a repeated release: %v; %v await a check", err, w.gpusAwaitingCheck())
	}
	w.must(w.requestErr(msg.QuarantineRequest{UUID: "GPU-0-0", Reply: 901}))
	w.until(2, "the outdated check ends", func() bool { return g.State() == gang.Cancelled })
	if due := w.core.View().DueChecks(); len(due) != 1 || !slices.Equal(due[0].UUIDs, []string{"GPU-0-1"}) {
		t.Fatalf("due after quarantining GPU 0: %v", due)
	}
	w.requireCheck()
	if w.core.View().Nodes()[0].Free != 7 {
		t.Errorf("without the setting, %v still await a check", w.gpusAwaitingCheck())
	}
}

func TestRequiredCheck_RefusalIsReportedAndRetriedAtOnce(t *testing.T) {
	w := readyWorld(t, 5, 1, 2)
	w.requireCheck(check.OnJoin)
	w.must(w.requestErr(msg.CheckRefused{UUIDs: w.nodes[0].uuids, Why: "template gangd-check is not registered", Reply: 901}))
	if !w.reportsCondition("is not registered") {
		t.Errorf("conditions: %v", w.core.View().Conditions())
	}
	w.submitCheck()
	w.awaitAllChecked()
}

func TestRequiredCheck_CountsAsPartOfAPoolNodesBoot(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.requireCheck(check.OnJoin)
	w.awaitPlan()
	id := w.submit(simSpec(8, 8))
	w.awaitWanted("demand", 1)
	w.addNodes("demand", 1)
	w.tickFor(5 * time.Minute)
	if w.pool("demand").Wanted != 1 || w.pool("demand").Ready != 0 || w.pool("demand").Draining != 0 {
		t.Fatalf("while its node awaits the check, the pool is %+v", w.pool("demand"))
	}
	w.submitCheck()
	w.until(2, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded })
}

func TestRequiredCheck_OutlastsADriverReload(t *testing.T) {
	w := readyWorld(t, 6, 1, 2)
	w.requireCheck(check.OnJoin)
	without := w.nodeView(0, 2)
	without.Devices = nil
	w.send(msg.NodeChanged{Node: without})
	w.tickFor(checkSweepEvery + time.Second)
	w.send(msg.NodeChanged{Node: w.nodeView(0, 2)})
	if len(w.gpusAwaitingCheck()) != 8 {
		t.Errorf("only %v still await a check", w.gpusAwaitingCheck())
	}
}

func TestRequiredCheck_IsAcceptedWhenTheQueueIsFull(t *testing.T) {
	w := readyWorld(t, 7, 1, 2)
	w.requireCheck(check.OnJoin)
	w.submit(simSpec(8, 8))
	w.core.cfg.MaxQueue = 1
	w.submitCheck()
	w.awaitAllChecked()
}

func TestRequiredCheck_ABrokenOneWithholdsOnlyWhatTheBreakerPermits(t *testing.T) {
	const why = "template gangd-check is not registered"
	w := readyWorld(t, 9, 4, 2)
	w.requireCheck(check.OnJoin)
	for _, due := range w.core.View().DueChecks() {
		w.must(w.requestErr(msg.CheckRefused{UUIDs: due.UUIDs, Why: why, Reply: 901}))
	}
	w.requireCheck(check.OnJoin) // causes a failover
	w.tickFor(5 * time.Second)
	if withheld := w.gpusAwaitingCheck(); len(withheld) != 8 {
		t.Fatalf("%d GPUs are withheld, want those of one node", len(withheld))
	}
	if !w.breaker().Open || !w.reportsCondition("still in service: client-1 (required check did not pass: "+why) {
		t.Errorf("the breaker is %+v, with the conditions %v", w.breaker(), w.core.View().Conditions())
	}
	w.wantSuccessInAttempt(w.submit(simSpec(24, 8)), 1)

	checked := make(map[string]bool)
	for range w.nodes { // the check's template works from here on
		w.until(2, "a check is due", func() bool { return len(w.core.View().DueChecks()) > 0 })
		g := w.submitCheck()
		w.await(g.ID(), gang.Succeeded)
		checked[g.Spec().Nodes[0]] = true
		w.tickFor(2 * time.Second)
	}
	if len(checked) != len(w.nodes) || len(w.gpusAwaitingCheck()) > 0 || w.breaker().Open {
		t.Errorf("%v were checked, %v are still withheld, and the breaker is %+v", checked, w.gpusAwaitingCheck(), w.breaker())
	}
}

// failAllChecks returns the GPUs of each node, in the order in which their required checks have failed.
func (w *world) failAllChecks() (failed [][]string) {
	w.requireCheck(check.OnJoin)
	for _, due := range w.core.View().DueChecks() {
		w.must(w.requestErr(msg.CheckRefused{UUIDs: due.UUIDs, Why: "wrong results", Reply: 901}))
		failed = append(failed, due.UUIDs)
	}
	return failed
}

func TestRequiredCheck_ManualQuarantineLetsTheBreakerWithholdABusyNode(t *testing.T) {
	w := readyWorld(t, 9, 2, 2)
	failed := w.failAllChecks()
	running := w.startLongRun(simSpec(8, 8))
	for _, uuid := range failed[0] {
		w.must(w.requestErr(msg.QuarantineRequest{UUID: uuid, Reply: 901}))
	}
	w.tickFor(5 * time.Second)
	if b := w.breaker(); b.Removed != 8 || b.Open || w.state(running) != gang.Running {
		t.Fatalf("want only the busy node to count, and its gang to continue; the breaker is %+v, and the gang is %s", b, w.state(running))
	}

	next := w.submit(simSpec(8, 8))
	w.send(w.cancelRequest(running))
	w.await(running, gang.Cancelled)
	w.tickFor(5 * time.Second)
	if state := w.state(next); state != gang.Queued {
		t.Errorf("the next gang is %s on GPUs that failed their check", state)
	}
}
