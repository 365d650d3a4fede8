package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// The benchmarks time each decision separately, on a different state, and report percentiles, because a mean hides
// the slow decisions that users wait for.

// benchCluster is a large cluster under load, with leaves of 16 nodes, spines of 8 leaves, 50 tenants, 3 tiers and 200 shapes.
type benchCluster struct {
	tb        testing.TB
	e         *Engine
	rng       *rand.Rand
	now       time.Time
	seq       uint64
	shapes    []gang.Spec // the shapes that are submitted
	allShapes []gang.Spec
	// running lists the attempts that hold GPUs, sorted by start time.
	running []Start
	stops   []Stop
	gangs   map[gang.ID]Gang
}

const benchModels = 7

// benchConfig returns the agent's defaults with 50 tenants and 3 tiers. The last tenant has the given guarantee.
func benchConfig(guaranteed int) Config {
	c := Config{
		Levels: []string{"spine", "leaf"},
		Tiers: []Tier{
			{Name: "interactive", Priority: 300, Preempts: []string{"production", "background"}, Grace: 10 * time.Second},
			{Name: "production", Priority: 200, Preempts: []string{"background"}, Grace: 10 * time.Second},
			{Name: "background", Priority: 100, Grace: 10 * time.Second, MinShare: 0.05},
		},
		HalfLife: time.Hour, FloodLimit: 5 * time.Minute, Opening: time.Second,
	}
	for i := range c.Tiers {
		c.Tiers[i].ScaledProtection = true
	}
	for i := range benchModels {
		c.Models = append(c.Models, Model{Name: fmt.Sprint("m", i), Load: time.Duration(20+10*i) * time.Second})
	}
	for i := range 50 {
		c.Tenants = append(c.Tenants, Tenant{Name: fmt.Sprint("t", i), Weight: float64(1 + i%4)})
	}
	c.Tenants = append(c.Tenants, Tenant{Name: "owner", Guaranteed: guaranteed})
	return c
}

func newBenchCluster(tb testing.TB, nodes, guaranteed int, seed uint64) *benchCluster {
	bc := &benchCluster{tb: tb, rng: rand.New(rand.NewPCG(seed, 2)), now: time.Unix(1_800_000_000, 0), gangs: make(map[gang.ID]Gang)}
	bc.e = New(benchConfig(guaranteed))
	var all Together
	for i := range nodes {
		id := fmt.Sprint("n-", i)
		all = append(all, NodeSet{benchNode(id, fmt.Sprint("s", i/128), fmt.Sprint("l", i/16))})
	}
	bc.apply(all)
	sizes := [][2]int{{1, 1}, {1, 1}, {2, 2}, {4, 4}, {8, 8}, {8, 8}, {16, 8}, {32, 8}, {64, 8}, {8, 4}}
	for i := range 200 {
		z := sizes[i%len(sizes)]
		spec := gang.Spec{
			Name: "g", Template: "wan", Model: fmt.Sprint("m", i%benchModels), Tier: []string{"interactive", "production", "background"}[i%3],
			GPUs: z[0], GPUsPerNode: z[1], Estimate: time.Duration(30+i*6) * time.Second, GPUMemoryMiB: i / 10 * 1024,
		}
		spec.GPUMemoryMiB = min(spec.GPUMemoryMiB, 80_000)
		if i%4 == 0 {
			spec.Topology.Require = "leaf"
		}
		if i%2 == 0 {
			spec.Checkpoint = &gang.Checkpoint{Every: 30 * time.Second, Cost: 2 * time.Second, Restore: 5 * time.Second}
		}
		bc.shapes = append(bc.shapes, spec)
	}
	return bc
}

func benchNode(id string, domains ...string) cluster.Spec {
	s := cluster.Spec{ID: id, Name: id, Domains: domains, Schedulable: true}
	for g := range 8 {
		s.GPUs = append(s.GPUs, cluster.GPU{UUID: fmt.Sprint(id, "/", g), Index: g, Model: "H100-80GB", MemoryMiB: 81559, Healthy: true})
	}
	return s
}

func (bc *benchCluster) apply(ev Event) []Decision {
	out, err := bc.e.Apply(ev, bc.now)
	if err != nil {
		bc.tb.Fatal(err)
	}
	for _, d := range out {
		switch d := d.(type) {
		case Start:
			bc.running = append(bc.running, d)
		case Stop:
			bc.stops = append(bc.stops, d)
		}
	}
	return out
}

// nextStop returns the event that completes an ordered stop, if there is one.
func (bc *benchCluster) nextStop() (Event, bool) {
	for len(bc.stops) > 0 {
		d := bc.stops[0]
		bc.stops = bc.stops[1:]
		r := bc.e.state.Runs.ByID[d.ID]
		if r == nil || r.Attempt != d.Attempt || r.Stop == nil {
			continue
		}
		var out Together
		for i := range r.Place {
			out = append(out, Release{Seat{ID: d.ID, Attempt: d.Attempt, Member: i}})
		}
		g := bc.gangs[d.ID]
		g.Attempt = d.Attempt + 1
		g.Accepted = true
		bc.gangs[d.ID] = g
		return append(out, Submit{g}), true
	}
	return nil, false
}

// completeStops completes all ordered stops.
func (bc *benchCluster) completeStops() {
	for ev, ok := bc.nextStop(); ok; ev, ok = bc.nextStop() {
		bc.apply(ev)
	}
}

// submission returns the Submit event of a new gang with the given spec.
func (bc *benchCluster) submission(spec gang.Spec) Submit {
	bc.seq++
	if spec.Tenant == "" {
		spec.Tenant = fmt.Sprint("t", bc.rng.IntN(50))
	}
	g := Gang{ID: gang.ID(fmt.Sprint("g", bc.seq)), Seq: bc.seq, Attempt: 1, Spec: &spec}
	bc.gangs[g.ID] = g
	return Submit{g}
}

func (bc *benchCluster) randomSubmission() Submit {
	return bc.submission(bc.shapes[bc.rng.IntN(len(bc.shapes))])
}

// fill starts gangs until the given share of the cluster is used.
func (bc *benchCluster) fill(share float64) {
	for bc.used() < share {
		bc.now = bc.now.Add(20 * time.Millisecond)
		bc.apply(bc.randomSubmission())
		bc.completeStops()
	}
}

func (bc *benchCluster) used() float64 {
	root := bc.e.Cluster().Root()
	return 1 - float64(root.GPUs(cluster.Free, "H100-80GB"))/float64(root.GPUs(cluster.Usable, "H100-80GB"))
}

// queue adds n pending gangs.
func (bc *benchCluster) queue(n int) {
	for len(bc.e.state.Queue.ByID) < n {
		var all Together
		for range 500 {
			all = append(all, bc.randomSubmission())
		}
		bc.now = bc.now.Add(20 * time.Millisecond)
		bc.apply(all)
		bc.completeStops()
	}
}

// finish returns the events that end one running attempt.
func (bc *benchCluster) finish() Together {
	for {
		i := bc.rng.IntN(len(bc.running))
		d := bc.running[i]
		bc.running = slices.Delete(bc.running, i, i+1)
		var out Together
		for m := range d.Placement {
			if seat := bc.e.state.Runs.Seats[Seat{ID: d.ID, Attempt: d.Attempt, Member: m}]; seat != nil && seat.Run.Stop == nil {
				out = append(out, Release{Seat{ID: d.ID, Attempt: d.Attempt, Member: m}})
			}
		}
		if len(out) > 0 {
			return out
		}
	}
}

func benchRequest(id string, members int, require string) Gang {
	return Gang{ID: gang.ID(id), Seq: 1, Attempt: 1, Spec: &gang.Spec{
		Name: id, Template: "wan", Tier: "production", GPUs: 8 * members, GPUsPerNode: 8, Topology: gang.Topology{Require: require},
	}}
}
