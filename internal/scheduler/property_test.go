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
func (fz *fuzzer) checkStart(t *rapid.T, d Start) {
	g := fz.gangs[d.ID]
	if g == nil || !fz.waiting[d.ID] || d.Attempt != g.Attempt {
		t.Fatalf("%s/%d started, but was not queued", d.ID, d.Attempt)
	}
	atHome := slices.EqualFunc(d.Placement, g.Home, func(m gang.Member, node string) bool { return m.Node == node })
	if g.Upload == UploadAwaited || g.Upload == UploadAtHome && !atHome {
		t.Fatalf("%s started on %v, but its checkpoint is only on %v (%s)", d.ID, d.Placement, g.Home, g.Upload)
	}
	delete(fz.waiting, d.ID)
	fz.began[d.ID] = fz.now
	perNode := min(g.Spec.GPUsPerNode, d.GPUs)
	if len(d.Placement)*perNode != d.GPUs || d.GPUs != g.Spec.GPUs && !slices.ContainsFunc(g.Spec.Elastic, func(z gang.Size) bool { return z.GPUs == d.GPUs }) {
		t.Fatalf("%s started with %d members on %d GPUs", d.ID, len(d.Placement), d.GPUs)
	}
	seen := make(map[string]int)
	first := fz.nodes[d.Placement[0].Node]
	for i, m := range d.Placement {
		spec := fz.nodes[m.Node]
		seen[m.Node]++
		if seen[m.Node] > max(1, g.Spec.MembersPerNode) {
			t.Fatalf("%s has %d members on %s", d.ID, seen[m.Node], m.Node)
		}
		if len(m.GPUs) != perNode {
			t.Fatalf("member %d of %s has %d GPUs, want %d", i, d.ID, len(m.GPUs), perNode)
		}
		if !spec.Schedulable {
			t.Fatalf("%s is on %s, which is not schedulable", d.ID, m.Node)
		}
		if spec.Spot && g.Spec.Checkpoint == nil {
			t.Fatalf("%s cannot save its state, and is on the spot node %s", d.ID, m.Node)
		}
		fz.checkGPUs(t, g, spec, first.GPUs[0].Model, m)
		fz.checkResources(t, g, spec)
		fz.held[Seat{ID: d.ID, Attempt: d.Attempt, Member: i}] = m
		fz.placed[Seat{ID: d.ID, Attempt: d.Attempt, Member: i}] = m
	}
	fz.checkDomains(t, g, d)
	fz.checkNoOverlap(t, d)
	if most := fz.e.state.Ledger.Accounts()[g.Spec.Tenant].MaxGPUs; most > 0 && fz.gpusOf(g.Spec.Tenant) > most {
		t.Fatalf("tenant %s has %d GPUs after the start of %s, and may have %d", g.Spec.Tenant, fz.gpusOf(g.Spec.Tenant), d.ID, most)
	}
}

func (fz *fuzzer) gpusOf(tenant string) int {
	n := 0
	for seat, m := range fz.held {
		if fz.gangs[seat.ID].Spec.Tenant == tenant {
			n += len(m.GPUs)
		}
	}
	return n
}

func (fz *fuzzer) checkGPUs(t *rapid.T, g *Gang, on cluster.Spec, model string, m gang.Member) {
	for i, index := range m.GPUs {
		gpu := on.GPUs[index]
		if i > 0 && index <= m.GPUs[i-1] {
			t.Fatalf("%s: GPUs %v are not in rank order", g.ID, m.GPUs)
		}
		if !gpu.Healthy || gpu.Model != model || g.Spec.GPU != "" && gpu.Model != g.Spec.GPU || gpu.MemoryMiB < g.Spec.GPUMemoryMiB {
			t.Fatalf("%s (%+v) got the unsuitable GPU %+v; its first GPU is of model %s", g.ID, *g.Spec, gpu, model)
		}
		for seat, other := range fz.held {
			if other.Node == m.Node && slices.Contains(other.GPUs, index) {
				t.Fatalf("GPU %d of %s is held by %v, and was given to %s", index, m.Node, seat, g.ID)
			}
		}
	}
}

// checkResources checks that a node has the CPU and memory for one more member of a gang, in addition to other jobs
// and the members that it has.
func (fz *fuzzer) checkResources(t *rapid.T, g *Gang, on cluster.Spec) {
	need := g.Spec.MemberNeed
	if need == (gang.Need{}) {
		return
	}
	all := need
	for seat, m := range fz.held {
		if m.Node == on.ID {
			all = all.Plus(fz.gangs[seat.ID].Spec.MemberNeed)
		}
	}
	cpu := all.CPUMHz + all.Cores*on.CoreMHz + on.Foreign.CPUMHz
	memory := all.MemoryMiB + on.Foreign.MemoryMiB
	if takes := need.CPUMHz + need.Cores; takes > 0 && on.Capacity.CPUMHz > 0 && cpu > on.Capacity.CPUMHz ||
		need.MemoryMiB > 0 && on.Capacity.MemoryMiB > 0 && memory > on.Capacity.MemoryMiB {
		t.Fatalf("%s was placed on %s, which then needs %d MHz and %d MiB but has %+v\n%s", g.ID, on.ID, cpu, memory, on.Capacity, fz.history())
	}
}

// checkDomains checks that all members are in one domain of the required level, that the ranks of each domain are
// consecutive, and that each segment shares a leaf.
func (fz *fuzzer) checkDomains(t *rapid.T, g *Gang, d Start) {
	for level := range fz.cfg.Levels {
		left := make(map[string]bool)
		last := ""
		for i, m := range d.Placement {
			domain := strings.Join(fz.nodes[m.Node].Domains[:level+1], "/")
			if left[domain] {
				t.Fatalf("%s: the ranks in domain %s are not consecutive: %v", d.ID, domain, d.Placement)
			}
			if last != "" && domain != last {
				left[last] = true
				if fz.cfg.Levels[level] == g.Spec.Topology.Require {
					t.Fatalf("%s requires one %s and is on %s and %s", d.ID, g.Spec.Topology.Require, last, domain)
				}
				if s := g.Spec.Topology.Segment; s > 0 && level == len(fz.cfg.Levels)-1 && len(d.Placement)%s == 0 && i%s != 0 {
					t.Fatalf("%s: rank %d begins another %s within a segment of %d: %v", d.ID, i, fz.cfg.Levels[level], s, d.Placement)
				}
			}
			last = domain
		}
	}
}

// checkStop checks that the rules allow the victim to be stopped for its preemptor.
func (fz *fuzzer) checkStop(t *rapid.T, d Stop) {
	g := fz.gangs[d.ID]
	if _, again := fz.stopping[d.ID]; again || g == nil || fz.waiting[d.ID] || d.Attempt != g.Attempt {
		t.Fatalf("%s/%d is not running or is already stopping, but got the stop %+v", d.ID, d.Attempt, d)
	}
	fz.stopping[d.ID] = d
	if d.Mode == Graceful && g.Spec.Checkpoint == nil {
		t.Fatalf("%s cannot checkpoint, but got a graceful stop", d.ID)
	}
	if fz.checkWindowStop(t, d) || d.For == "" {
		return
	}
	by := fz.gangs[d.For]
	if g.Spec.Pinned || g.Spec.Tier == "mid" && fz.now.Sub(fz.began[d.ID]) < time.Minute {
		t.Fatalf("%s is protected, but was stopped for %s", d.ID, d.For)
	}
	rank := map[string]int{"low": 1, "mid": 2, "high": 3}
	lower := rank[g.Spec.Tier] < rank[by.Spec.Tier]
	org := fz.e.state.Ledger.Account(by.Spec.Tenant).Parent()
	ofOrganization := org != nil && org.Guaranteed > 0
	optional := d.Cause == Moved && fz.cfg.Consolidate && rank[g.Spec.Tier] <= rank[by.Spec.Tier] ||
		fz.cfg.Reclaim != ReclaimNone && (g.Spec.Tier == by.Spec.Tier && g.Spec.Tenant != by.Spec.Tenant)
	if fz.e.state.Runs.ByID[d.ID].Loan.Lender != "" && fz.now.Sub(fz.began[d.ID]) >= fz.cfg.MinRun {
		return
	}
	if optional && g.Spec.Checkpoint != nil && fz.now.Sub(fz.began[d.ID]) >= fz.cfg.MinRun {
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
func (fz *fuzzer) Check(t *rapid.T) {
	if err := fz.e.Cluster().Check(); err != nil {
		t.Fatal(err)
	}
	seats := make(map[Seat]gang.Member)
	for at, s := range fz.e.state.Runs.Seats {
		seats[at] = gang.Member{Node: s.Node.ID, GPUs: s.GPUs.Indexes()}
	}
	if !reflect.DeepEqual(seats, fz.held) {
		t.Fatalf("the engine has the seats %v, want %v", seats, fz.held)
	}
	fz.checkUsage(t)
	fz.checkPlans(t)
	fz.checkWindows(t)
	fz.checkNext(t)
	fz.checkUncached(t)
	fz.checkFixedPoint(t)
}

// checkNext checks that Next is no later than the end of a gang's back-off, or the end of a protection that a pending
// gang waits for.
func (fz *fuzzer) checkNext(t *rapid.T) {
	next, ok := fz.e.Next()
	by := func(at time.Time, why string) {
		if at.After(fz.e.state.Now) && (!ok || next.After(at)) {
			t.Fatalf("%s at %s, but Next() = %s, %t", why, at, next, ok)
		}
	}
	for id, pending := range fz.e.state.Queue.ByID {
		by(pending.NotBefore, string(id)+" may start")
		for _, r := range fz.e.state.Runs.ByEnd {
			if admit.Runnable(fz.e.state, pending) && !fz.cfg.Policy.NoPreemption && r.Stop == nil && !r.Spec.Pinned && pending.Tier.Outranks(r) {
				by(fz.e.state.TimeAt(protect.ProtectedUntil(r, pending.Tier, false)), string(r.ID)+" may be stopped")
			}
		}
	}
}

// checkUsage checks the incrementally maintained usage against a recount.
func (fz *fuzzer) checkUsage(t *rapid.T) {
	for name, tenant := range fz.e.state.Ledger.Accounts() {
		if got := fz.gpusOf(name); got != tenant.Running {
			t.Fatalf("tenant %s has %d running GPUs in its account, want %d", name, tenant.Running, got)
		}
		waiting := 0
		for _, pending := range fz.e.state.Queue.ByID {
			waiting += btoi(pending.Tenant == tenant)
		}
		named := slices.ContainsFunc(fz.cfg.Tenants, func(t Tenant) bool { return t.Name == name })
		if waiting != tenant.Waiting || !named && waiting+tenant.Running+tenant.Planned == 0 && tenant.Past < fairshare.Negligible {
			t.Fatalf("the account of tenant %s is wrong or should have been pruned: %+v; the tenant has %d pending gangs", name, tenant, waiting)
		}
	}
	for id, pending := range fz.e.state.Queue.ByID {
		if fz.e.state.Ledger.Accounts()[pending.Spec.Tenant] != pending.Tenant {
			t.Fatalf("%s is pending, but its tenant's account was pruned", id)
		}
	}
	for _, r := range fz.e.state.Runs.ByEnd {
		if fz.e.state.Ledger.Accounts()[r.Spec.Tenant] != r.Tenant {
			t.Fatalf("%s is running, but its tenant's account was pruned", r.ID)
		}
	}
	for _, tier := range fz.e.state.Tiers {
		n := 0
		for seat, m := range fz.held {
			if fz.gangs[seat.ID].Spec.Tier == tier.Name {
				n += len(m.GPUs)
			}
		}
		if n != tier.RunningGPUs || tier.Credit < 0 || math.IsNaN(tier.Credit) {
			t.Fatalf("tier %s counts %d running GPUs, want %d; its credit is %f, want at least 0", tier.Name, tier.RunningGPUs, n, tier.Credit)
		}
	}
	passed := make(map[*state.Pending]int)
	for _, s := range fz.e.state.Runs.Seats {
		if s.Run != nil {
			for _, pending := range s.Run.Overtook {
				passed[pending] += s.GPUs.Count()
			}
		}
	}
	for id, pending := range fz.e.state.Queue.ByID {
		if pending.OvertakenByGPUs != passed[pending] {
			t.Fatalf("%s counts %d GPUs of runs that overtook it, want %d", id, pending.OvertakenByGPUs, passed[pending])
		}
	}
	for _, r := range fz.e.state.Runs.ByEnd {
		left := 0
		for i, s := range r.Seats {
			if s != fz.e.state.Runs.Seats[Seat{ID: r.ID, Attempt: r.Attempt, Member: i}] {
				t.Fatalf("member %d of %s has the seat %+v, which differs from the run table's", i, r.ID, s)
			}
			left += btoi(s != nil)
		}
		if left != r.HeldSeats || left == 0 {
			t.Fatalf("%d seats of %s are counted as held, want %d and at least 1", r.HeldSeats, r.ID, left)
		}
	}
	if len(fz.e.state.Queue.ByID) != len(fz.waiting) || len(fz.e.queuedIDs()) != len(fz.waiting) {
		t.Fatalf("%d gangs are in the queue and %d in its order, want %d", len(fz.e.state.Queue.ByID), len(fz.e.queuedIDs()), len(fz.waiting))
	}
}

// checkPlans checks that no two plans hold the same GPU.
func (fz *fuzzer) checkPlans(t *rapid.T) {
	held := make(map[string]gang.ID)
	for _, plan := range fz.e.state.Plans.All {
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
func (fz *fuzzer) checkFixedPoint(t *rapid.T) {
	fz.events = append(fz.events, timedEvent{at: fz.now, ev: Together{}})
	again, _ := fz.e.Apply(Together{}, fz.now)
	fz.checkTwinDecisions(t, Together{}, again, nil)
	fz.checkUncachedDecisions(t, timedEvent{at: fz.now, ev: Together{}}, again, nil)
	fmt.Fprintf(&fz.log, "%+v %v\n", again, nil)
	if len(again) > 0 {
		t.Fatalf("an empty event returned %+v, want no decisions\n%s", again, fz.history())
	}
}

func TestEngine_InvariantsHoldUnderRandomEvents(t *testing.T) {
	soak.Check(t, 100_000, func(t *rapid.T) int {
		fz := newFuzzer(t)
		for range 4 {
			fz.Node(t)
		}
		for range rapid.IntRange(1, 4).Draw(t, "length") {
			t.Repeat(rapid.StateMachineActions(fz))
		}
		fz.checkTwinState(t)
		fz.checkReplay(t)
		return fz.eventCount
	})
}

// checkReplay checks that the same events yield the same decisions, byte for byte.
func (fz *fuzzer) checkReplay(t *rapid.T) {
	e := New(fz.cfg)
	var log strings.Builder
	for _, timed := range fz.events {
		if timed.failover {
			e = New(fz.cfg)
		}
		decisions, err := e.Apply(timed.ev, timed.at)
		fmt.Fprintf(&log, "%+v %v\n", decisions, err)
	}
	if log.String() != fz.log.String() {
		t.Fatalf("the original decisions:\n%s\ndiffer from the replayed ones:\n%s", fz.log.String(), log.String())
	}
}

// history describes all events so far, for failure messages.
func (fz *fuzzer) history() string {
	var out strings.Builder
	e := New(fz.cfg)
	fmt.Fprintf(&out, "%+v\n", fz.cfg)
	for _, timed := range fz.events {
		if timed.failover {
			e = New(fz.cfg)
		}
		decisions, err := e.Apply(timed.ev, timed.at)
		what := fmt.Sprintf("%+v", timed.ev)
		if s, ok := timed.ev.(Submit); ok {
			what = fmt.Sprintf("%+v %+v", s, *s.Gang.Spec)
		}
		fmt.Fprintf(&out, "%s %T%s\n", timed.at.Format("04:05.000"), timed.ev, what)
		for _, d := range decisions {
			fmt.Fprintf(&out, "    %T%+v\n", d, d)
		}
		if err != nil {
			fmt.Fprintf(&out, "    %v\n", err)
		}
	}
	return out.String()
}
