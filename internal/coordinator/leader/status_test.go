package leader

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// queuedCore returns a core with one node and n gangs. The first gang is launching, and the others are queued.
func queuedCore(tb testing.TB, n int) *coordinator.Core {
	c := coordinator.NewCore(coordinator.Config{
		Rules: scheduler.Config{Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "production", Priority: 200}}}, Fence: gang.Fence{Epoch: 1, Index: 1},
		ReadyTimeout: time.Minute, Lease: 15 * time.Second, MaxQueue: n, MaxFinished: n,
	})
	in := msg.Restored{Specs: make(map[gang.ID]*gang.Spec)}
	for i := range n {
		spec := simSpec(8, 8)
		id := gang.ID(fmt.Sprintf("sim-%08d", i))
		in.Specs[id] = &spec
		in.Gangs = append(in.Gangs, &gang.Record{
			Version: gang.SchemaVersion, ID: id, State: gang.Queued, Seq: uint64(i + 1), Tenant: "default", Tier: "production", Template: "ddim", GPUs: 8, PerNode: 8,
		})
	}
	c.Step(simStart, in)
	observeNode(func(in msg.Input) { c.Step(simStart, in) })
	if !c.View().Deciding() {
		tb.Fatal("the core has not started to schedule")
	}
	return c
}

var simStart = time.Unix(1_800_000_000, 0)

func TestList_AppliesSelection(t *testing.T) {
	c := queuedCore(t, 8)
	for _, id := range []gang.ID{"sim-00000003", "sim-00000001"} {
		c.Step(simStart, msg.CancelRequest{ID: id})
	}
	for _, l := range []struct {
		want  ganginfo.Selection
		ids   []gang.ID
		total int
	}{
		{ganginfo.Selection{Limit: 10}, []gang.ID{"sim-00000000", "sim-00000002", "sim-00000004", "sim-00000005", "sim-00000006", "sim-00000007", "sim-00000003", "sim-00000001"}, 8},
		{ganginfo.Selection{Limit: 2}, []gang.ID{"sim-00000000", "sim-00000002"}, 8},
		{ganginfo.Selection{Limit: 10, States: []gang.State{gang.Cancelled}}, []gang.ID{"sim-00000003", "sim-00000001"}, 2},
		{ganginfo.Selection{Limit: 1, States: []gang.State{gang.Queued}}, []gang.ID{"sim-00000002"}, 5},
		{ganginfo.Selection{Limit: 10, Tenant: "nobody"}, nil, 0},
		{ganginfo.Selection{Limit: 10, Prefix: "sim-00000007"}, []gang.ID{"sim-00000007"}, 1},
	} {
		got := c.View().List(l.want)
		var ids []gang.ID
		for _, g := range got.Gangs {
			ids = append(ids, g.ID)
			if alone := c.View().Gang(g.ID); g.Position != alone.Position || g.Reason != alone.Reason || g.Code != alone.Code {
				t.Errorf("%+v: listed %+v, alone %+v", l.want, g, alone)
			}
		}
		if !slices.Equal(ids, l.ids) || got.Total != l.total {
			t.Errorf("%+v: %v of %d, want %v of %d", l.want, ids, got.Total, l.ids, l.total)
		}
	}
}

// A list's cost depends only on the gangs that it returns, and the gauges allocate nothing per gang, so 10,000 gangs
// do not stall the loop.
func TestList_AllocationsDoNotGrowWithQueue(t *testing.T) {
	short, long := queuedCore(t, 20), queuedCore(t, 10_000)
	m := NewMetrics()
	for _, c := range []struct {
		name string
		show func(*coordinator.Core)
	}{
		{"list of ten", func(c *coordinator.Core) { c.View().List(ganginfo.Selection{Limit: 10}) }},
		{"one gang by ID", func(c *coordinator.Core) { c.View().List(ganginfo.Selection{Limit: 10, Prefix: "sim-00000019"}) }},
		{"gauges", func(c *coordinator.Core) {
			m.observedAt = time.Time{}
			m.observe(c.View())
		}},
	} {
		few := testing.AllocsPerRun(3, func() { c.show(short) })
		many := testing.AllocsPerRun(3, func() { c.show(long) })
		if many > few+100 { // allows for the runtime's own allocations
			t.Errorf("%s: %v allocations with 10,000 queued gangs, and %v with 20", c.name, many, few)
		}
	}
	const n = 9_999
	perGang := testing.AllocsPerRun(1, func() { long.View().List(ganginfo.Selection{Limit: n, States: []gang.State{gang.Queued}}) }) / n
	if perGang > 0.1 {
		t.Errorf("listing all queued gangs makes %v allocations per gang, want at most 0.1", perGang)
	}
}

func TestGauges_CountGangsByState(t *testing.T) {
	m := NewMetrics()
	r := prometheus.NewRegistry()
	if err := m.Register(r); err != nil {
		t.Fatal(err)
	}
	c := queuedCore(t, 5)
	gauge := func(name, label string) (value float64, shown bool) {
		families, err := r.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			for _, g := range f.GetMetric() {
				if f.GetName() == name && g.GetLabel()[0].GetValue() == label {
					return g.GetGauge().GetValue(), true
				}
			}
		}
		return 0, false
	}
	expect := func(when, label string, want float64, wantShown bool) {
		t.Helper()
		if value, shown := gauge("gangd_gangs", label); value != want || shown != wantShown {
			t.Errorf("%s: %v gangs are %s, shown: %t", when, value, label, shown)
		}
	}
	m.observe(c.View())
	expect("first", "queued", 4, true)
	expect("first", "running", 0, true)
	c.Step(simStart.Add(observeEvery/2), msg.CancelRequest{ID: "sim-00000004"})
	m.observe(c.View())
	expect("half a second later", "queued", 4, true)
	c.Step(simStart.Add(observeEvery), msg.Tick{})
	m.observe(c.View())
	expect("a second later", "queued", 3, true)
	expect("a second later", "cancelled", 1, true)
	m.clearGauges()
	expect("after the term", "queued", 0, false)
}

// BenchmarkGangs lists a queue of 10,000 gangs, both in full and with the default limit.
func BenchmarkGangs(b *testing.B) {
	c := queuedCore(b, 10_000)
	for _, limit := range []int{10_000, 1000} {
		b.Run(fmt.Sprint(limit), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if got := c.View().List(ganginfo.Selection{Limit: limit}); len(got.Gangs) != limit || got.Total != 10_000 {
					b.Fatalf("%d of %d", len(got.Gangs), got.Total)
				}
			}
		})
	}
}

// BenchmarkObserve samples the gauges with 10,000 queued gangs. The leader does this once a second.
func BenchmarkObserve(b *testing.B) {
	c := queuedCore(b, 10_000)
	m := NewMetrics()
	b.ReportAllocs()
	for b.Loop() {
		m.observedAt = time.Time{}
		m.observe(c.View())
	}
}
