package scheduler

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
	"github.com/gangd/gangd/internal/sim/soak"
)

// checkStart checks a placement against the gang's requirements and the allocated GPUs.
func (p *fuzzer) checkStart(t *rapid.T, d Start) {
	g := p.gangs[d.ID]
	if g == nil || !p.waiting[d.ID] || d.Attempt != g.Attempt {
		t.Fatalf("%s/%d started, and was not queued", d.ID, d.Attempt)
	}
	atHome := slices.EqualFunc(d.Placement, g.Home, func(m gang.Member, node string) bool { return m.Node == node })
	if g.Upload == UploadAwaited || g.Upload == UploadAtHome && !atHome {
		t.Fatalf("%s started on %v, but its checkpoint is only on %v (%s)", d.ID, d.Placement, g.Home, g.Upload)
	}
	delete(p.waiting, d.ID)
	p.began[d.ID] = p.now
	perNode := min(g.Spec.GPUsPerNode, d.GPUs)
	if len(d.Placement)*perNode != d.GPUs || d.GPUs != g.Spec.GPUs && !slices.ContainsFunc(g.Spec.Elastic, func(z gang.Size) bool { return z.GPUs == d.GPUs }) {
		t.Fatalf("%s started with %d members on %d GPUs", d.ID, len(d.Placement), d.GPUs)
	}
	seen := make(map[string]int)
	first := p.nodes[d.Placement[0].Node]
	for i, m := range d.Placement {
		spec := p.nodes[m.Node]
		seen[m.Node]++
		if seen[m.Node] > max(1, g.Spec.MembersPerNode) {
			t.Fatalf("%s has %d members on %s", d.ID, seen[m.Node], m.Node)
		}
		if len(m.GPUs) != perNode {
			t.Fatalf("member %d of %s has %d GPUs, want %d", i, d.ID, len(m.GPUs), perNode)
		}
		if !spec.Schedulable {
			t.Fatalf("%s is on %s, which takes nothing", d.ID, m.Node)
		}
		if spec.Spot && g.Spec.Checkpoint == nil {
			t.Fatalf("%s cannot save its state, and is on the spot node %s", d.ID, m.Node)
		}
		p.checkGPUs(t, g, spec, first.GPUs[0].Model, m)
		p.checkResources(t, g, spec)
		p.held[Seat{ID: d.ID, Attempt: d.Attempt, Member: i}] = m
		p.placed[Seat{ID: d.ID, Attempt: d.Attempt, Member: i}] = m
	}
	p.checkDomains(t, g, d)
	p.checkNoOverlap(t, d)
	if most := p.e.state.Ledger.Accounts()[g.Spec.Tenant].MaxGPUs; most > 0 && p.uses(g.Spec.Tenant) > most {
		t.Fatalf("tenant %s has %d GPUs after the start of %s, and may have %d", g.Spec.Tenant, p.uses(g.Spec.Tenant), d.ID, most)
	}
}

func (p *fuzzer) uses(tenant string) int {
	n := 0
	for seat, m := range p.held {
		if p.gangs[seat.ID].Spec.Tenant == tenant {
			n += len(m.GPUs)
		}
	}
	return n
}

func (p *fuzzer) checkGPUs(t *rapid.T, g *Gang, on cluster.Spec, model string, m gang.Member) {
	for i, index := range m.GPUs {
		gpu := on.GPUs[index]
		if i > 0 && index <= m.GPUs[i-1] {
			t.Fatalf("%s: GPUs %v are not in rank order", g.ID, m.GPUs)
		}
		if !gpu.Healthy || gpu.Model != model || g.Spec.GPU != "" && gpu.Model != g.Spec.GPU || gpu.MemoryMiB < g.Spec.GPUMemoryMiB {
			t.Fatalf("%s (%+v) got %+v beside %s", g.ID, *g.Spec, gpu, model)
		}
		for seat, other := range p.held {
			if other.Node == m.Node && slices.Contains(other.GPUs, index) {
				t.Fatalf("GPU %d of %s is held by %v, and was given to %s", index, m.Node, seat, g.ID)
			}
		}
	}
}

// checkResources checks that a node has the CPU and memory for one more member of a gang, in addition to other jobs
// and the members that it has.
func (p *fuzzer) checkResources(t *rapid.T, g *Gang, on cluster.Spec) {
	need := g.Spec.MemberNeed
	if need == (gang.Need{}) {
		return
	}
	all := need
	for seat, m := range p.held {
		if m.Node == on.ID {
			all = all.Plus(p.gangs[seat.ID].Spec.MemberNeed)
		}
	}
	cpu := all.CPUMHz + all.Cores*on.CoreMHz + on.Foreign.CPUMHz
	memory := all.MemoryMiB + on.Foreign.MemoryMiB
	if takes := need.CPUMHz + need.Cores; takes > 0 && on.Capacity.CPUMHz > 0 && cpu > on.Capacity.CPUMHz ||
		need.MemoryMiB > 0 && on.Capacity.MemoryMiB > 0 && memory > on.Capacity.MemoryMiB {
		t.Fatalf("%s was given a place on %s, where it makes %d MHz and %d MiB of %+v\n%s", g.ID, on.ID, cpu, memory, on.Capacity, p.history())
	}
}

// checkDomains checks that all members are in one domain of the required level, that the ranks of each domain are
// consecutive, and that each segment shares a leaf.
func (p *fuzzer) checkDomains(t *rapid.T, g *Gang, d Start) {
	for level := range p.cfg.Levels {
		left := make(map[string]bool)
		last := ""
		for i, m := range d.Placement {
			domain := strings.Join(p.nodes[m.Node].Domains[:level+1], "/")
			if left[domain] {
				t.Fatalf("%s: the ranks come back to %s: %v", d.ID, domain, d.Placement)
			}
			if last != "" && domain != last {
				left[last] = true
				if p.cfg.Levels[level] == g.Spec.Topology.Require {
					t.Fatalf("%s requires one %s and is on %s and %s", d.ID, g.Spec.Topology.Require, last, domain)
				}
				if s := g.Spec.Topology.Segment; s > 0 && level == len(p.cfg.Levels)-1 && len(d.Placement)%s == 0 && i%s != 0 {
					t.Fatalf("%s: rank %d begins another %s within a segment of %d: %v", d.ID, i, p.cfg.Levels[level], s, d.Placement)
				}
			}
			last = domain
		}
	}
}

// checkStop checks that the rules allow the victim to be stopped for its preemptor.
func (p *fuzzer) checkStop(t *rapid.T, d Stop) {
	g := p.gangs[d.ID]
	if _, again := p.stopping[d.ID]; again || g == nil || p.waiting[d.ID] || d.Attempt != g.Attempt {
		t.Fatalf("%s/%d is told to stop: %+v", d.ID, d.Attempt, d)
	}
	p.stopping[d.ID] = d
	if d.Mode == Graceful && g.Spec.Checkpoint == nil {
		t.Fatalf("%s cannot save its state, and is told to", d.ID)
	}
	if d.For == "" {
		return
	}
	by := p.gangs[d.For]
	if g.Spec.Pinned || g.Spec.Tier == "mid" && p.now.Sub(p.began[d.ID]) < time.Minute {
		t.Fatalf("%s may not be stopped, and is for %s", d.ID, d.For)
	}
	rank := map[string]int{"low": 1, "mid": 2, "high": 3}
	lower := rank[g.Spec.Tier] < rank[by.Spec.Tier]
	org := p.e.state.Ledger.Account(by.Spec.Tenant).Parent()
	ofOrganization := org != nil && org.Guaranteed > 0
	optional := d.Cause == Moved && p.cfg.Consolidate && rank[g.Spec.Tier] <= rank[by.Spec.Tier] ||
		p.cfg.Reclaim != ReclaimNone && (g.Spec.Tier == by.Spec.Tier && g.Spec.Tenant != by.Spec.Tenant)
	if p.e.state.Runs.ByID[d.ID].Loan.Lender != "" && p.now.Sub(p.began[d.ID]) >= p.cfg.MinRun {
		return
	}
	if optional && g.Spec.Checkpoint != nil && p.now.Sub(p.began[d.ID]) >= p.cfg.MinRun {
		return
	}
	returned := (by.Spec.Tenant == "b" || ofOrganization) && g.Spec.Tenant != by.Spec.Tenant && rank[g.Spec.Tier] <= rank[by.Spec.Tier]
	if !lower && !returned {
		t.Fatalf("%s of tier %s is stopped for %s of tier %s", d.ID, g.Spec.Tier, d.For, by.Spec.Tier)
	}
	if d.Mode == Graceful && g.Spec.Checkpoint.Cost > 10*time.Second {
		t.Fatalf("%s takes %s to save its state, which no grace allows", d.ID, g.Spec.Checkpoint.Cost)
	}
}

// Check runs after every event.
func (p *fuzzer) Check(t *rapid.T) {
	if err := p.e.Cluster().Check(); err != nil {
		t.Fatal(err)
	}
	seats := make(map[Seat]gang.Member)
	for at, s := range p.e.state.Runs.Seats {
		seats[at] = gang.Member{Node: s.Node.ID, GPUs: s.GPUs.Indexes()}
	}
	if !reflect.DeepEqual(seats, p.held) {
		t.Fatalf("the engine has the seats %v, want %v", seats, p.held)
	}
	p.checkUsage(t)
	p.checkPlans(t)
	p.checkWindows(t)
	p.checkNext(t)
	p.checkUncached(t)
	p.checkFixedPoint(t)
}

// checkNext checks that Next is no later than the end of a gang's back-off, or the end of a protection that a pending
// gang waits for.
func (p *fuzzer) checkNext(t *rapid.T) {
	next, ok := p.e.Next()
	by := func(at time.Time, why string) {
		if at.After(p.e.state.Now) && (!ok || next.After(at)) {
			t.Fatalf("%s at %s, and the engine wants to be asked at %s (%t)", why, at, next, ok)
		}
	}
	for id, w := range p.e.state.Queue.ByID {
		by(w.NotBefore, string(id)+" may start")
		for _, r := range p.e.state.Runs.ByEnd {
			if admit.Runnable(p.e.state, w) && !p.cfg.Policy.NoPreemption && r.Stop == nil && !r.Spec.Pinned && w.Tier.Outranks(r) {
				by(p.e.state.TimeAt(protect.ProtectedUntil(r, w.Tier, false)), string(r.ID)+" may be stopped")
			}
		}
	}
}

// checkUsage checks the incrementally maintained usage against a recount.
func (p *fuzzer) checkUsage(t *rapid.T) {
	for name, tenant := range p.e.state.Ledger.Accounts() {
		if got := p.uses(name); got != tenant.Running {
			t.Fatalf("tenant %s is said to run on %d GPUs, and does on %d", name, tenant.Running, got)
		}
		waiting := 0
		for _, w := range p.e.state.Queue.ByID {
			waiting += btoi(w.Tenant == tenant)
		}
		named := slices.ContainsFunc(p.cfg.Tenants, func(t Tenant) bool { return t.Name == name })
		if waiting != tenant.Waiting || !named && waiting+tenant.Running+tenant.Planned == 0 && tenant.Past < fairshare.Negligible {
			t.Fatalf("tenant %s is kept, with %+v; %d gangs of it wait", name, tenant, waiting)
		}
	}
	for id, w := range p.e.state.Queue.ByID {
		if p.e.state.Ledger.Accounts()[w.Spec.Tenant] != w.Tenant {
			t.Fatalf("%s waits, and its tenant is forgotten", id)
		}
	}
	for _, r := range p.e.state.Runs.ByEnd {
		if p.e.state.Ledger.Accounts()[r.Spec.Tenant] != r.Tenant {
			t.Fatalf("%s runs, and its tenant is forgotten", r.ID)
		}
	}
	for _, tier := range p.e.state.Tiers {
		n := 0
		for seat, m := range p.held {
			if p.gangs[seat.ID].Spec.Tier == tier.Name {
				n += len(m.GPUs)
			}
		}
		if n != tier.Running || tier.Credit < 0 || math.IsNaN(tier.Credit) {
			t.Fatalf("tier %s is said to run on %d GPUs, and does on %d; its credit is %f", tier.Name, tier.Running, n, tier.Credit)
		}
	}
	passed := make(map[*state.Pending]int)
	for _, s := range p.e.state.Runs.Seats {
		if s.Run != nil {
			for _, w := range s.Run.Overtook {
				passed[w] += s.GPUs.Count()
			}
		}
	}
	for id, w := range p.e.state.Queue.ByID {
		if w.Passed != passed[w] {
			t.Fatalf("%s is said to be passed by those who run on %d GPUs, and is on %d", id, w.Passed, passed[w])
		}
	}
	for _, r := range p.e.state.Runs.ByEnd {
		left := 0
		for i, s := range r.Seats {
			if s != p.e.state.Runs.Seats[Seat{ID: r.ID, Attempt: r.Attempt, Member: i}] {
				t.Fatalf("member %d of %s is said to hold %+v", i, r.ID, s)
			}
			left += btoi(s != nil)
		}
		if left != r.Held || left == 0 {
			t.Fatalf("%d members of %s are said to be left, and %d are", r.Held, r.ID, left)
		}
	}
	if len(p.e.state.Queue.ByID) != len(p.waiting) || len(p.e.queuedIDs()) != len(p.waiting) {
		t.Fatalf("%d gangs wait, %d in the order, want %d", len(p.e.state.Queue.ByID), len(p.e.queuedIDs()), len(p.waiting))
	}
}

// checkPlans checks that no two plans hold the same GPU.
func (p *fuzzer) checkPlans(t *rapid.T) {
	held := make(map[string]gang.ID)
	for _, plan := range p.e.state.Plans.All {
		for _, h := range plan.Holds {
			for _, i := range h.GPUs.Indexes() {
				key := fmt.Sprint(h.Timeline.Node.ID, "/", i)
				if other, has := held[key]; has {
					t.Fatalf("GPU %s is held for %s and %s", key, other, plan.Owner)
				}
				held[key] = plan.Owner
			}
		}
	}
}

// checkFixedPoint checks that the engine decides nothing more without a new event.
func (p *fuzzer) checkFixedPoint(t *rapid.T) {
	p.events = append(p.events, timedEvent{at: p.now, ev: Together{}})
	again, _ := p.e.Apply(Together{}, p.now)
	p.sameDecisions(t, Together{}, again, nil)
	p.sameUncached(t, timedEvent{at: p.now, ev: Together{}}, again, nil)
	fmt.Fprintf(&p.log, "%+v %v\n", again, nil)
	if len(again) > 0 {
		t.Fatalf("with nothing new, it decides %+v\n%s", again, p.history())
	}
}

func TestEngine_InvariantsHoldUnderRandomEvents(t *testing.T) {
	soak.Check(t, 100_000, func(t *rapid.T) int {
		p := newFuzzer(t)
		for range 4 {
			p.Node(t)
		}
		for range rapid.IntRange(1, 4).Draw(t, "length") {
			t.Repeat(rapid.StateMachineActions(p))
		}
		p.sameState(t)
		p.replay(t)
		return p.eventCount
	})
}

// replay checks that the same events yield the same decisions, byte for byte.
func (p *fuzzer) replay(t *rapid.T) {
	e := New(p.cfg)
	var log strings.Builder
	for _, x := range p.events {
		if x.failover {
			e = New(p.cfg)
		}
		decisions, err := e.Apply(x.ev, x.at)
		fmt.Fprintf(&log, "%+v %v\n", decisions, err)
	}
	if log.String() != p.log.String() {
		t.Fatalf("the first time:\n%s\nthe second:\n%s", p.log.String(), log.String())
	}
}

// history describes all events so far, for failure messages.
func (p *fuzzer) history() string {
	var out strings.Builder
	e := New(p.cfg)
	fmt.Fprintf(&out, "%+v\n", p.cfg)
	for _, x := range p.events {
		if x.failover {
			e = New(p.cfg)
		}
		decisions, err := e.Apply(x.ev, x.at)
		what := fmt.Sprintf("%+v", x.ev)
		if s, is := x.ev.(Submit); is {
			what = fmt.Sprintf("%+v %+v", s, *s.Gang.Spec)
		}
		fmt.Fprintf(&out, "%s %T%s\n", x.at.Format("04:05.000"), x.ev, what)
		for _, d := range decisions {
			fmt.Fprintf(&out, "    %T%+v\n", d, d)
		}
		if err != nil {
			fmt.Fprintf(&out, "    %v\n", err)
		}
	}
	return out.String()
}
