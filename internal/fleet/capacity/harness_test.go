package capacity

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	boot = 10 * time.Minute
	tick = 10 * time.Second
)

func onDemand() Pool {
	return Pool{Name: "on-demand", GPUs: 8, GPU: "H100", GPUMemoryMiB: 80 << 10, Max: 100, Price: 100, Boot: boot}
}

func spot() Pool {
	p := onDemand()
	p.Name = "spot"
	p.Spot = true
	p.Price = 40
	return p
}

// harness runs a planner on the real scheduler. The test acts as the provider.
type harness struct {
	testing.TB
	cfg     Config
	planner *Planner
	engine  *scheduler.Engine
	input   Input
	plan    Plan
	stored  []byte
	gangs   uint64
	joined  map[string]int
}

func newHarness(t testing.TB, pools ...Pool) *harness {
	h := &harness{TB: t, cfg: DefaultConfig(), input: Input{Now: time.Unix(1e9, 0)}, joined: make(map[string]int)}
	h.cfg.Pools = pools
	h.planner = New(h.cfg, State{})
	h.engine = scheduler.New(scheduler.Config{
		Levels:  []string{"leaf"},
		Tiers:   []scheduler.Tier{{Name: "plain"}, {Name: "urgent", TargetWait: 10 * time.Second}, {Name: "patient", TargetWait: 2 * time.Hour}},
		Tenants: []scheduler.Tenant{{Name: "capped", Weight: 1, MaxGPUs: 16}},
		Models:  []scheduler.Model{{Name: "large", Speed: map[string]float64{"A100": 0.4}}, {Name: "small", Speed: map[string]float64{"A100": 0.8}}},
	})
	return h
}

func (h *harness) configure(change func(*Config)) {
	change(&h.cfg)
	h.planner.Reconfigure(h.cfg)
}

func (h *harness) requireNoError(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *harness) apply(e scheduler.Event) {
	h.Helper()
	_, err := h.engine.Apply(e, h.input.Now)
	h.requireNoError(err)
}

// submit queues count gangs that can checkpoint, each with the given GPUs and run time. It returns the ID of the last one.
func (h *harness) submit(count, gpus int, run time.Duration, changes ...func(*gang.Spec)) (id gang.ID) {
	s := &gang.Spec{Tenant: "t", Tier: "plain", GPUs: gpus, GPUsPerNode: min(gpus, 8), Estimate: run, Checkpoint: &gang.Checkpoint{Every: time.Minute}}
	for _, change := range changes {
		change(s)
	}
	var all scheduler.Together
	for range count {
		h.gangs++
		id = gang.ID(fmt.Sprint("g", h.gangs))
		all = append(all, scheduler.Submit{Gang: scheduler.Gang{ID: id, Seq: h.gangs, Attempt: 1, Spec: s, Accepted: true}})
	}
	h.apply(all)
	return id
}

// join adds count ready nodes of a pool to the cluster, as the provider would.
func (h *harness) join(p Pool, count int) {
	for range count {
		s := p.NodeSpec(h.engine.Rules().Levels, h.joined[p.Name])
		h.joined[p.Name]++
		h.input.Nodes = append(h.input.Nodes, Node{ID: s.ID, Pool: p.Name})
		h.apply(scheduler.NodeSet{Node: s})
	}
}

func (h *harness) remove(id string) {
	h.input.Nodes = slices.DeleteFunc(h.input.Nodes, func(n Node) bool { return n.ID == id })
	h.apply(scheduler.NodeGone{ID: id})
}

// round runs one planning round. It first ends the gangs that are due, and afterwards applies the plan's drains.
func (h *harness) round() {
	for _, g := range h.engine.Demand(h.input.Now).Running {
		for i := range g.Placement {
			if g.End.Sub(h.input.Now) <= tick {
				h.apply(scheduler.Release{Seat: scheduler.Seat{ID: g.ID, Attempt: 1, Member: i}})
			}
		}
	}
	h.input.Now = h.input.Now.Add(tick)
	h.input.Demand = h.engine.Demand(h.input.Now)
	h.plan = h.planner.Plan(h.input)
	if h.plan.Changed {
		var err error
		h.stored, err = json.Marshal(h.planner.State())
		h.requireNoError(err)
	}
	for _, n := range h.input.Nodes {
		open := n.Phase == Ready && !slices.ContainsFunc(h.plan.Drains, func(d Drain) bool { return d.Node == n.ID })
		if clusterNode := h.node(n.ID); clusterNode != nil && clusterNode.Schedulable != open {
			s := clusterNode.Spec
			s.Schedulable = open
			h.apply(scheduler.NodeSet{Node: s})
		}
	}
}

func (h *harness) node(id string) *cluster.Node { return h.engine.Cluster().Node(id) }

func (h *harness) advance(d time.Duration) {
	for range d / tick {
		h.round()
	}
}

// submitStream submits a one-minute gang in every round, which keeps six nodes busy.
func (h *harness) submitStream(d time.Duration, changes ...func(*gang.Spec)) {
	for range d / tick {
		h.submit(1, 8, time.Minute+time.Second, changes...)
		h.round()
	}
}

// failOver replaces the planner with one that starts from the stored state.
func (h *harness) failOver() {
	var s State
	h.requireNoError(json.Unmarshal(h.stored, &s))
	h.planner = New(h.cfg, s)
}

// requireWanted runs a round, and checks each pool's wanted count. The counts are in the order of the pools.
func (h *harness) requireWanted(counts ...int) {
	h.Helper()
	h.round()
	if !slices.EqualFunc(h.plan.Pools, counts, func(p PoolPlan, n int) bool { return p.Wanted == n && p.Reason != "" }) {
		h.Fatalf("want counts %v, got %+v", counts, h.plan.Pools)
	}
}

// require fails the test unless ok is true. what describes the expected state of the plan.
func (h *harness) require(ok bool, what string) {
	h.Helper()
	if !ok {
		h.Fatalf("want %s, got %+v", what, h.plan)
	}
}
