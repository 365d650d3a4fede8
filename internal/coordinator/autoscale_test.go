package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

func onDemandPool() capacity.Pool {
	return capacity.Pool{Name: "demand", NodeClass: "demand", GPUs: 8, GPU: "H100-80GB", GPUMemoryMiB: 81559, Max: 4, Price: 100, Boot: 30 * time.Second}
}

func spotPool() capacity.Pool {
	p := onDemandPool()
	p.Name = "spot"
	p.NodeClass = "spot"
	p.Spot = true
	p.Price = 40
	return p
}

// poolWorld returns a world with the given autoscaling pools and no nodes, once its leader has a capacity plan.
func poolWorld(t *testing.T, pools ...capacity.Pool) *world {
	w := newWorld(t, 1, 0, 2)
	w.capacity = capacity.Config{Pools: pools, MaxSpotShare: 1, ScaleDownAfter: 20 * time.Second}
	w.laneIdle = time.Hour
	w.startTerm(2)
	w.awaitPlan()
	return w
}

func (w *world) awaitPlan() {
	w.t.Helper()
	w.until(2, "a plan", func() bool { _, err := w.core.View().Pools(); return err == nil && w.core.step.Deciding() })
}

func (w *world) pool(name string) client.PoolStatus {
	w.t.Helper()
	all, err := w.core.View().Pools()
	w.must(err)
	return all.Pools[slices.IndexFunc(all.Pools, func(p client.PoolStatus) bool { return p.Name == name })]
}

func (w *world) awaitWanted(pool string, nodes int) {
	w.t.Helper()
	w.until(2, fmt.Sprintf("%d nodes wanted in %s", nodes, pool), func() bool { return w.pool(pool).Wanted == nodes })
}

// addNodes adds count nodes of a node class, as the cloud does when it fills an order. Each node has eight GPUs.
func (w *world) addNodes(class string, count int) {
	for range count {
		i := len(w.nodes)
		n := &simNode{id: fmt.Sprintf("node-%d", i), class: class}
		for g := range 8 {
			n.uuids = append(n.uuids, fmt.Sprintf("GPU-%d-%d", i, g))
		}
		w.nodes = append(w.nodes, n)
		w.send(msg.NodeChanged{Node: w.nodeView(i, 2)})
		w.send(msg.Inventory{GPUs: n.gpus()})
		w.send(msg.DriverUp{UUIDs: n.uuids})
	}
}

// powerOff turns a node off without a spot notice. The leader sees its heartbeats stop, but Nomad has not noticed yet.
func (w *world) powerOff(n *simNode) {
	w.disconnectNode(n)
	w.send(msg.HostSilent{UUIDs: n.uuids})
}

func (w *world) markDown(i int) {
	w.nodes[i].dead = true
	w.send(msg.NodeChanged{Node: w.nodeView(i, 2)})
}

func (w *world) submitError(spec gang.Spec) error {
	reply := len(w.answers) + 1
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Reply: reply})
	return w.answers[reply].Err
}

func (w *world) wantNoConditions() {
	w.t.Helper()
	if all := w.core.View().Conditions(); len(all) > 0 {
		w.t.Errorf("conditions: %+v", all)
	}
}

func TestPools_AdmitWhatFitsTheirMaximum(t *testing.T) {
	demand := onDemandPool()
	spot := spotPool()
	demand.DomainSize = map[string]int{"leaf": 2}
	demand.Allocatable.MemoryMiB = 1000
	spot.GPU = "A100-80GB"
	w := poolWorld(t, demand, spot)
	for name, c := range map[string]struct {
		edit    func(*gang.Spec)
		refused string
	}{
		"whole pool": {func(s *gang.Spec) { s.GPUs = 32 }, ""},
		"one leaf":   {func(s *gang.Spec) { s.Topology.Require = "leaf" }, ""},
		"video":      {func(s *gang.Spec) { s.Video = "video_0123456789abcdefghijklmnop" }, ""},
		"spot with checkpoint": {func(s *gang.Spec) {
			s.GPU = spot.GPU
			s.Checkpoint = new(gang.Checkpoint)
		}, ""},
		"spot without checkpoint": {func(s *gang.Spec) { s.GPU = spot.GPU }, "checkpoint"},
		"over the maximum":        {func(s *gang.Spec) { s.GPUs = 40 }, "gpus"},
		"wider than a leaf": {func(s *gang.Spec) {
			s.GPU = demand.GPU
			s.GPUs = 24
			s.Topology.Require = "leaf"
		}, "gpus"},
		"unknown model": {func(s *gang.Spec) { s.GPU = "B200" }, "gpu"},
		"GPU memory":    {func(s *gang.Spec) { s.GPUMemoryMiB = 100_000 }, "gpu_memory"},
		"host memory": {func(s *gang.Spec) {
			s.GPU = demand.GPU
			s.MemberNeed.MemoryMiB = 2000
		}, "template"},
		"quota": {func(s *gang.Spec) {
			s.Tenant = "b"
			s.GPUs = 24
		}, "gpus"},
	} {
		spec := simSpec(16, 0)
		c.edit(&spec)
		err := w.submitError(spec)
		refused := new(gang.RefusedError)
		if err != nil && !errors.As(err, &refused) || refused.Field != c.refused {
			t.Errorf("%s: got %v, want refused field %q", name, err, c.refused)
		}
	}
}

func TestPools_AdmissionAddsFixedNodesAndCountsPoolNodesOnce(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.addNodes("demand", 1)
	if w.submitError(simSpec(40, 8)) == nil {
		t.Fatal("five nodes were admitted in a pool of four")
	}
	w.addNodes("", 1)
	w.must(w.submitError(simSpec(40, 8)))
	w.send(msg.NodeRemoved{ID: "node-1"})
	if w.submitError(simSpec(40, 8)) == nil {
		t.Fatal("a removed fixed node still counts")
	}
}

func TestPool_ScalesFromZeroAndBack(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	id := w.submit(simSpec(16, 0))
	w.awaitWanted("demand", 2)
	w.wantWaitReason(id, client.WaitProvisioning, "demand")
	if starts := w.core.View().Explain(id).Starts; starts <= gang.Millis(w.now) {
		t.Errorf("the gang has the wrong expected start %d", starts)
	}
	w.wantNoConditions()
	w.addNodes("demand", 2)
	w.wantSuccessInAttempt(id, 1)
	w.until(2, "an empty pool", func() bool {
		wanted := w.pool("demand").Wanted
		if wanted < len(w.keepers) {
			t.Fatalf("%d nodes wanted while %d have lanes", wanted, len(w.keepers))
		}
		return wanted == 0
	})

	w.restart(2)
	w.until(2, "a plan", func() bool {
		for _, n := range w.core.Cluster().Nodes() {
			if n.Schedulable {
				t.Fatalf("the failover made released node %s schedulable", n.ID)
			}
		}
		return len(w.core.pools.Current().Pools) > 0
	})
	w.tickFor(time.Hour)
	w.wantProblem("not been removed", "client-0")
	w.markDown(0)
	w.send(msg.NodeRemoved{ID: "node-1"})
	w.tickFor(2 * planInterval)
	w.wantNoConditions()
	if p, nodes := w.pool("demand"), w.core.View().Nodes(); p.Wanted != 0 || p.HourlyCost != 0 || len(nodes) != 0 {
		t.Errorf("pool %+v, nodes %+v", p, nodes)
	}
}

func TestPool_CostLimitIsExplained(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.capacity.MaxHourlyCost = 150
	w.reloadPools()
	w.submit(simSpec(8, 8))
	wide := w.submit(simSpec(24, 8))
	w.awaitPlan()
	w.wantWaitReason(wide, client.WaitCapacity, "24 GPUs", "max_hourly_cost")
	if ahead := w.core.View().Explain(wide).Ahead; ahead[0].Code != client.WaitProvisioning {
		t.Errorf("ahead: %+v", ahead)
	}
}

func TestPool_EvictionResumesFromACheckpoint(t *testing.T) {
	w, id, _ := runningOnClass(t, "spot")
	retired := spotPool()
	retired.Max = 0
	w.capacity.Pools = []capacity.Pool{onDemandPool(), retired}
	w.reloadPools()
	w.awaitPlan()
	w.awaitWanted("demand", 2)
	w.addNodes("demand", 2)
	w.wantSuccessInAttempt(id, 2)
	if rec := w.core.gangs.Get(id).Record(); rec.Failures != 0 || rec.Attempts[0].SavedStep == 0 || rec.Attempts[0].Cause != "drained" {
		t.Errorf("%d retries spent, attempts %+v", rec.Failures, rec.Attempts)
	}
}

func TestPool_OrdersSurviveAFailover(t *testing.T) {
	w := poolWorld(t, onDemandPool(), spotPool())
	w.submit(checkpointedSpec("production", 16, 8))
	w.awaitWanted("spot", 2)
	w.awaitWanted("demand", 2) // the ordered spot nodes never arrive
	w.wantProblem("2 of its ordered nodes")
	spot := w.pool("spot")
	w.restart(2)
	if _, err := w.core.View().Pools(); !errors.Is(err, gang.ErrNotNow) {
		t.Fatalf("Pools() of a new leader returned %v, want ErrNotNow", err)
	}
	w.awaitPlan()
	if now := w.pool("spot"); now.Wanted != spot.Wanted || now.Overdue != 2 || w.pool("demand").Wanted != 2 {
		t.Errorf("after the failover: %+v and %+v", now, w.pool("demand"))
	}
}

func TestPool_HasNoPlanUntilNomadAndNodesReport(t *testing.T) {
	for _, late := range []string{"nomad", "driver node-0"} {
		w := poolWorld(t, onDemandPool())
		w.addNodes("demand", 1)
		w.restart(2)
		w.send(msg.NodesListed{Nodes: []msg.NodeView{w.nodeView(0, 2)}}) // the list that the new leader cached as a follower
		held := w.inbox[late]
		delete(w.inbox, late)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() && len(w.inbox) == 0 })
		w.tickFor(2 * planInterval)
		if _, err := w.core.View().Pools(); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("without %s: %v", late, err)
		}
		w.inbox[late] = held
		w.awaitPlan()
	}
}

// The Autoscaler may remove any empty node, not only the one that gangd has drained.
func TestPool_AcceptsTheRemovalOfAnotherNode(t *testing.T) {
	pool := onDemandPool()
	pool.Min = 1
	w := poolWorld(t, pool)
	w.addNodes("demand", 2)
	w.until(2, "a released node", func() bool { p := w.pool("demand"); return p.Draining == 1 && p.Wanted == 1 })
	kept := 1 - w.nodeIndex(w.core.pools.Current().Drains[0].Node)
	w.markDown(kept)
	w.tickFor(2 * planInterval)
	if p := w.pool("demand"); p.Wanted != 1 || p.Ready != 1 || p.Pending+p.Draining != 0 {
		t.Fatalf("pool: %+v", p)
	}
	w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1)
}

func TestPool_KeepsANodeWithAnotherJob(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.submit(simSpec(16, 8))
	w.awaitWanted("demand", 2)
	w.addNodes("demand", 2)
	view := w.nodeView(0, 2)
	view.OtherJobs = true
	w.send(msg.NodeChanged{Node: view})
	w.awaitWanted("demand", 1)
	w.tickFor(10 * time.Minute)
	if p := w.pool("demand"); p.Wanted != 1 || !w.core.Cluster().Node("node-0").Schedulable {
		t.Errorf("pool: %+v", p)
	}
}

func TestPool_KeepsANodeUntilItsOutputIsUploaded(t *testing.T) {
	for name, c := range map[string]struct {
		end      func(*world, *simKeeper)
		reported time.Duration // the delay until the driver plugin first reports the upload
	}{
		"run failed": {func(w *world, k *simKeeper) {
			w.send(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeStoreFailed, Uploading: true})
		}, time.Second},
		"keeper killed": {func(w *world, k *simKeeper) {
			w.send(msg.KeeperGone{Keeper: k.id()})
			w.send(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
		}, 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w, _, keepers := runningOnClass(t, "demand")
			w.addNodes("demand", 1)
			w.tickFor(time.Minute)
			if p := w.pool("demand"); p.Wanted != 2 {
				t.Fatalf("the spare node is not released: %+v", p)
			}
			node := keepers[0].node
			c.end(w, keepers[0])
			w.send(msg.DriverUp{UUIDs: node.uuids}) // sent before the output was spooled
			for _, wait := range []time.Duration{c.reported, time.Minute} {
				w.tickFor(wait)
				if p := w.pool("demand"); p.Wanted != 3 {
					t.Fatalf("after %s: %+v", wait, p)
				}
				w.send(msg.DriverUp{UUIDs: node.uuids, Uploading: true})
			}
			w.send(msg.DriverUp{UUIDs: node.uuids})
			w.awaitWanted("demand", 0)
		})
	}
}

func TestPool_KeepsOnlyTheNodeWhoseUploadsFail(t *testing.T) {
	for _, silent := range []bool{false, true} {
		w := poolWorld(t, onDemandPool())
		w.addNodes("demand", 3)
		node := w.nodes[0]
		w.send(msg.DriverUp{UUIDs: node.uuids, UploadsFailing: true})
		if silent {
			w.powerOff(node)
		}
		w.tickFor(6 * time.Minute)
		if p := w.pool("demand"); p.Wanted != 3 || w.counts["hold node-0"] != 2 || w.counts["hold node-1"] != 0 {
			t.Fatalf("before Nomad has placed the hold: %+v, %v", p, w.counts)
		}
		view := w.nodeView(0, 2)
		view.OtherJobs = true
		w.send(msg.NodeChanged{Node: view})
		w.tickFor(6 * time.Minute)
		if p := w.pool("demand"); p.Wanted != 1 || w.counts["hold node-0"] != 2 {
			t.Fatalf("with the hold: %+v, %v", p, w.counts)
		}
		w.wantProblem("failed to upload", "72 hours")
		w.send(msg.NodeChanged{Node: w.nodeView(0, 2)})
		if silent {
			w.jump(gang.UploadRetryPeriod)
		} else {
			w.send(msg.DriverUp{UUIDs: node.uuids})
		}
		w.awaitWanted("demand", 0)
	}
}

// runningOnClass adds two nodes of a node class, and starts a gang on them that has no retries.
func runningOnClass(t *testing.T, class string) (*world, gang.ID, []*simKeeper) {
	w := poolWorld(t, onDemandPool(), spotPool())
	w.runSteps = 60
	w.addNodes(class, 2)
	spec := checkpointedSpec("production", 16, 8)
	spec.InfraRetries = 0
	id, keepers := w.startGang(2, spec)
	w.awaitStep(id, 1)
	return w, id, keepers
}

func TestPoolReclaim_SpendsNoRetry(t *testing.T) {
	crash := func(w *world, k *simKeeper) {
		w.send(msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Message: "killed"})
	}
	for name, symptom := range map[string]func(*world, []*simKeeper){
		"silence": func(*world, []*simKeeper) {},
		"lost peer": func(w *world, k []*simKeeper) {
			w.send(msg.KeeperError{Keeper: k[1].id(), Run: k[1].run, Class: msg.ClassPeerLost, Retryable: true})
		},
		"crashed peer": func(w *world, k []*simKeeper) { crash(w, k[1]) },
		"killed after a notice": func(w *world, k []*simKeeper) {
			w.reportSpot(k[0].node, &msg.SpotNotice{Left: time.Minute})
			crash(w, k[0])
		},
		"slow shutdown": func(w *world, k []*simKeeper) {
			crash(w, k[0])
			off := w.now.Add(10 * time.Second)
			w.until(2, "the shutdown", func() bool { return w.now.After(off) })
		},
		"failover": func(w *world, k []*simKeeper) {
			crash(w, k[1])
			w.disconnectNode(k[0].node)
			w.restart(2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id, keepers := runningOnClass(t, "spot")
			symptom(w, keepers)
			w.powerOff(keepers[0].node)
			w.await(id, gang.Queued)
			w.addNodes("demand", 2)
			w.await(id, gang.Succeeded)
			w.wantVerdict(id, failure.NodeReclaimed, gang.PartyNode, 0)
		})
	}
}

func TestPoolReclaim_FallsBackToOnDemand(t *testing.T) {
	w, id, _ := runningOnClass(t, "spot")
	w.until(2, "ready nodes", func() bool { return w.pool("spot").Ready == 2 })
	w.powerOff(w.nodes[0])
	w.powerOff(w.nodes[1])
	w.awaitWanted("demand", 2)
	w.addNodes("demand", 2)
	w.wantSuccessInAttempt(id, 2)
}

func TestPoolReclaim_DuringAFailover(t *testing.T) {
	for _, purged := range []bool{false, true} {
		w, id, _ := runningOnClass(t, "spot")
		w.until(2, "ready nodes", func() bool { return w.pool("spot").Ready == 2 })
		w.disconnectNode(w.nodes[0])
		w.disconnectNode(w.nodes[1])
		if purged {
			w.nodes = nil
		}
		w.restart(2)
		w.await(id, gang.Queued)
		w.wantVerdict(id, failure.NodeReclaimed, gang.PartyNode, 0)
		w.awaitPlan()
		w.awaitWanted("demand", 2)
		if p := w.pool("spot"); p.Wanted > 2 {
			t.Errorf("purged %t: more spot nodes were ordered: %+v", purged, p)
		}
	}
}

func TestPool_ScaleInSpendsNoRetry(t *testing.T) {
	w, id, _ := runningOnClass(t, "demand")
	view := w.nodeView(0, 2)
	view.Eligible = false
	w.send(msg.NodeChanged{Node: view})
	w.powerOff(w.nodes[0])
	w.elapse(gang.DefaultLostAfter(w.core.gangs.Get(id).Tier()))
	w.wantVerdict(id, failure.NodeReclaimed, gang.PartyNode, 0)
}

func TestPools_OtherFailuresStillSpendARetry(t *testing.T) {
	w, id, k := runningOnClass(t, "spot")
	w.send(msg.KeeperRankExit{Keeper: k[0].id(), Run: k[0].run, Message: "exit status 1"})
	w.await(id, gang.Failed)
	w.wantVerdict(id, failure.RunnerFailed, gang.PartyGang, 1)

	w, id, _ = runningOnClass(t, "demand")
	w.powerOff(w.nodes[0])
	w.await(id, gang.Failed)
	w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
}

func TestPools_KeepUrgentGangOffSpotNodes(t *testing.T) {
	spot := spotPool()
	spot.Min = 2
	w := poolWorld(t, onDemandPool(), spot)
	w.addNodes("spot", 1)
	spec := checkpointedSpec("production", 8, 8)
	spec.Estimate = 10 * time.Minute
	spec.DeadlineMillis = gang.Millis(w.now.Add(10*time.Minute + 50*time.Second))
	urgent := w.submit(spec)
	w.addNodes("spot", 1)
	w.awaitWanted("demand", 1)
	spec.DeadlineMillis = gang.Millis(w.now.Add(24 * time.Hour))
	w.wantSuccessInAttempt(w.submit(spec), 1)
	w.addNodes("demand", 1)
	w.wantSuccessInAttempt(urgent, 1)
	if m := w.core.gangs.Get(urgent).Members(); m[0].Node != "node-2" {
		t.Errorf("the urgent gang ran on %+v", m)
	}
}

func TestPools_FollowTemplateConstraints(t *testing.T) {
	small := onDemandPool()
	small.Name = "small"
	small.NodeClass = "small"
	small.GPUs = 4
	w := poolWorld(t, onDemandPool(), small)
	only := feasibility.Requirements{Constraints: []feasibility.Constraint{{Attribute: "${node.class}", Operator: "=", Value: "small"}}}
	w.send(msg.SubmitRequest{Specs: []gang.Spec{simSpec(8, 0)}, Templates: map[string]msg.Template{"ddim": {Version: 1, Requirements: &only}}, Reply: 1})
	w.must(w.answers[1].Err)
	w.awaitWanted("small", 2)
	if p := w.pool("demand"); p.Wanted != 0 {
		t.Errorf("excluded pool: %+v", p)
	}
}

func TestPools_StopOrderingNodesThatATemplateRejects(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.send(msg.TemplatePlacement{Name: "ddim", Version: 1, Requirements: feasibility.Requirements{Datacenters: []string{"west"}}})
	id := w.submit(simSpec(8, 8))
	w.awaitWanted("demand", 1)
	w.send(msg.HoldRequest{ID: id, Held: true, Reply: 100})
	w.addNodes("demand", 1)
	view := w.nodeView(0, 2)
	view.Properties = &feasibility.Node{Datacenter: "east"}
	w.send(msg.NodeChanged{Node: view})
	w.send(msg.HoldRequest{ID: id, Reply: 101})
	w.awaitWanted("demand", 0)
	w.markDown(0)
	w.tickFor(time.Minute)
	w.wantProblem("ddim", "pool")
	if p := w.pool("demand"); p.Wanted != 0 {
		t.Errorf("pool: %+v", p)
	}
}

func TestPool_NodesPrefetchWeights(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	spec := simSpec(16, 8)
	digest := strings.Repeat("a", 64)
	spec.Pins = gang.Pins{{Digest: digest, Bytes: 1 << 30}}
	w.submit(spec)
	w.awaitWanted("demand", 2)
	w.addNodes("demand", 1) // one node is too few for the gang
	w.send(msg.CacheReported{UUIDs: w.nodes[0].uuids, Report: weights.Report{CapacityBytes: 1 << 40}})
	w.until(2, "a download", func() bool { return len(w.core.View().Weights(digest).Nodes) == 1 })
	if p := w.pool("demand"); p.Wanted != 2 {
		t.Errorf("pool: %+v", p)
	}
}

func TestPools_ChangeAtRunTime(t *testing.T) {
	w := poolWorld(t)
	w.addNodes("spot", 1)
	w.capacity.Pools = []capacity.Pool{spotPool()}
	w.reloadPools()
	w.awaitPlan()
	if p := w.pool("spot"); p.Ready != 1 || p.Wanted != 1 || !w.core.Cluster().Node("node-0").Spot {
		t.Fatalf("the first pool did not adopt its node: %+v", p)
	}
	w.awaitWanted("spot", 0)

	w.capacity.Pools = nil
	w.reloadPools()
	if all, err := w.core.View().Pools(); err != nil || len(all.Pools) > 0 || w.kv["pools/spot"] != nil {
		t.Errorf("after the removal: %+v, %v, record %s", all, err, w.kv["pools/spot"])
	}
	if w.submitError(checkpointedSpec("production", 16, 8)) == nil {
		t.Error("the removed pool still admits gangs")
	}
	w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1)
}

func TestPool_ReplacementOnTheSameGPUsIsNotAnExtraNode(t *testing.T) {
	w, _, _ := runningOnClass(t, "spot")
	w.until(2, "ready nodes", func() bool { return w.pool("spot").Ready == 2 })
	successor := w.nodeView(0, 2)
	successor.ID = "successor"
	w.send(msg.NodeChanged{Node: successor})
	planned := w.now.Add(5 * time.Second)
	w.until(2, "two planning rounds", func() bool { return w.now.After(planned) })
	if p := w.pool("spot"); p.Wanted != 2 || p.Ready != 2 {
		t.Errorf("want two nodes, got %+v", p)
	}
}

func TestPool_ASuccessorOnTheSameGPUsWithdrawsNoNotice(t *testing.T) {
	w, _, _ := runningOnClass(t, "spot")
	n := w.nodes[0]
	w.send(msg.DriverUp{UUIDs: n.uuids, Spot: true, Notice: &msg.SpotNotice{Left: time.Second, Reason: "reclaimed"}})
	w.send(msg.HostSilent{UUIDs: n.uuids})
	w.send(msg.HostHeard{UUIDs: n.uuids})
	w.send(msg.DriverUp{UUIDs: n.uuids, Spot: true})
	reclaimStored := func() bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(w.kv)), func(v []byte) bool { return strings.Contains(string(v), `"reclaimed_at"`) })
	}
	if reclaimStored() {
		t.Fatal("the pool was planned before the successor reported")
	}
	w.tickFor(planInterval)
	if !reclaimStored() {
		t.Errorf("the terminated node does not count as reclaimed: %+v", w.core.pools.Current().Pools)
	}
}

func TestPoolReclaim_AGangThatCrashesItsNodesEnds(t *testing.T) {
	for _, saves := range []bool{false, true} {
		w := poolWorld(t, spotPool())
		w.runSteps = 10_000
		spec := checkpointedSpec("production", 8, 8)
		spec.InfraRetries = 1
		g := w.core.gangs.Get(w.submit(spec))
		for i := 0; i < 2*gang.MaxAttempts && !g.State().Terminal(); i++ {
			w.addNodes("spot", 1)
			w.await(g.ID(), gang.Running)
			w.until(2, "a checkpoint", func() bool {
				return !saves || g.NewestCheckpoint() != nil && g.NewestCheckpoint().Attempt == g.Attempt()
			})
			w.powerOff(w.nodes[i])
			w.markDown(i)
			w.until(2, "the attempt's end", func() bool { return g.State() == gang.Queued || g.State().Terminal() })
		}
		if (g.State() == gang.Failed) == saves || saves && g.Failures() > 0 {
			t.Errorf("saves: %t: %s after %d attempts and %d retries", saves, g.State(), g.Attempt(), g.Failures())
		}
	}
}

func TestPoolReclaim_ANoticeRulesOutACrash(t *testing.T) {
	// Each letter is one reclaim, and says when its notice comes: e before the crash, l after it, and n never.
	for _, notices := range []string{"eeeeen", "llllln", "nnnnnl"} {
		w := poolWorld(t, spotPool())
		spec := checkpointedSpec("production", 8, 8)
		w.runSteps = 10_000
		spec.InfraRetries = 1
		g := w.core.gangs.Get(w.submit(spec))
		for i, when := range notices {
			w.addNodes("spot", 1)
			w.await(g.ID(), gang.Running)
			if when == 'e' {
				w.reportSpot(w.nodes[i], &msg.SpotNotice{Left: time.Minute})
			}
			w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Message: "killed"})
			if when == 'l' {
				w.reportSpot(w.nodes[i], &msg.SpotNotice{Left: time.Minute})
			}
			w.powerOff(w.nodes[i])
			w.markDown(i)
			w.tickFor(time.Second)
			w.await(g.ID(), gang.Queued)
		}
		if g.Failures() > 0 {
			t.Errorf("%s: %d retries spent", notices, g.Failures())
		}
	}
}
