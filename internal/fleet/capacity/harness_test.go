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
	in      Input
	plan    Plan
	stored  []byte
	gangs   uint64
	joined  map[string]int
}

func newHarness(t testing.TB, pools ...Pool) *harness {
	r := &harness{TB: t, cfg: DefaultConfig(), in: Input{Now: time.Unix(1e9, 0)}, joined: make(map[string]int)}
	r.cfg.Pools = pools
	r.planner = New(r.cfg, State{})
	r.engine = scheduler.New(scheduler.Config{
		Levels:  []string{"leaf"},
		Tiers:   []scheduler.Tier{{Name: "plain"}, {Name: "urgent", TargetWait: 10 * time.Second}, {Name: "patient", TargetWait: 2 * time.Hour}},
		Tenants: []scheduler.Tenant{{Name: "capped", Weight: 1, MaxGPUs: 16}},
		Models:  []scheduler.Model{{Name: "large", Speed: map[string]float64{"A100": 0.4}}, {Name: "small", Speed: map[string]float64{"A100": 0.8}}},
	})
	return r
}

func (r *harness) configure(change func(*Config)) {
	change(&r.cfg)
	r.planner.Reconfigure(r.cfg)
}

func (r *harness) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *harness) apply(e scheduler.Event) {
	r.Helper()
	_, err := r.engine.Apply(e, r.in.Now)
	r.check(err)
}

// submit queues gangs that can checkpoint, and returns the ID of the last.
func (r *harness) submit(count, gpus int, run time.Duration, changes ...func(*gang.Spec)) (id gang.ID) {
	s := &gang.Spec{Tenant: "t", Tier: "plain", GPUs: gpus, GPUsPerNode: min(gpus, 8), Estimate: run, Checkpoint: &gang.Checkpoint{Every: time.Minute}}
	for _, change := range changes {
		change(s)
	}
	var all scheduler.Together
	for range count {
		r.gangs++
		id = gang.ID(fmt.Sprint("g", r.gangs))
		all = append(all, scheduler.Submit{Gang: scheduler.Gang{ID: id, Seq: r.gangs, Attempt: 1, Spec: s, Accepted: true}})
	}
	r.apply(all)
	return id
}

func (r *harness) join(p Pool, count int) {
	for range count {
		s := p.NodeSpec(r.engine.Rules().Levels, r.joined[p.Name])
		r.joined[p.Name]++
		r.in.Nodes = append(r.in.Nodes, Node{ID: s.ID, Pool: p.Name})
		r.apply(scheduler.NodeSet{Node: s})
	}
}

func (r *harness) remove(id string) {
	r.in.Nodes = slices.DeleteFunc(r.in.Nodes, func(n Node) bool { return n.ID == id })
	r.apply(scheduler.NodeGone{ID: id})
}

// round ends the gangs that are due, plans, and applies the drains.
func (r *harness) round() {
	for _, g := range r.engine.Demand(r.in.Now).Running {
		for i := range g.Placement {
			if g.End.Sub(r.in.Now) <= tick {
				r.apply(scheduler.Release{Seat: scheduler.Seat{ID: g.ID, Attempt: 1, Member: i}})
			}
		}
	}
	r.in.Now = r.in.Now.Add(tick)
	r.in.Demand = r.engine.Demand(r.in.Now)
	r.plan = r.planner.Plan(r.in)
	if r.plan.Changed {
		var err error
		r.stored, err = json.Marshal(r.planner.State())
		r.check(err)
	}
	for _, n := range r.in.Nodes {
		open := n.Phase == Ready && !slices.ContainsFunc(r.plan.Drains, func(d Drain) bool { return d.Node == n.ID })
		if seen := r.node(n.ID); seen != nil && seen.Schedulable != open {
			s := seen.Spec
			s.Schedulable = open
			r.apply(scheduler.NodeSet{Node: s})
		}
	}
}

func (r *harness) node(id string) *cluster.Node { return r.engine.Cluster().Node(id) }

func (r *harness) advance(d time.Duration) {
	for range d / tick {
		r.round()
	}
}

// stream submits a gang of one minute in every round, which keeps six nodes busy.
func (r *harness) stream(d time.Duration, changes ...func(*gang.Spec)) {
	for range d / tick {
		r.submit(1, 8, time.Minute+time.Second, changes...)
		r.round()
	}
}

func (r *harness) failOver() {
	var s State
	r.check(json.Unmarshal(r.stored, &s))
	r.planner = New(r.cfg, s)
}

// wants runs a round and checks the count of each pool.
func (r *harness) wants(counts ...int) {
	r.Helper()
	r.round()
	if !slices.EqualFunc(r.plan.Pools, counts, func(p PoolPlan, n int) bool { return p.Wanted == n && p.Reason != "" }) {
		r.Fatalf("want counts %v, got %+v", counts, r.plan.Pools)
	}
}

func (r *harness) expect(ok bool, what string) {
	r.Helper()
	if !ok {
		r.Fatalf("want %s, got %+v", what, r.plan)
	}
}
