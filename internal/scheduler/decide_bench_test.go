package scheduler

import (
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// benchSamples is the minimum number of decisions that a benchmark measures.
const benchSamples = 5000

// stopwatch collects the wall-clock time and the CPU time of each decision. On a shared machine, the CPU time is the
// better measure.
type stopwatch struct{ wall, cpu []time.Duration }

func (sw *stopwatch) time(f func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	worked := threadTime()
	began := time.Now()
	f()
	sw.wall = append(sw.wall, time.Since(began))
	sw.cpu = append(sw.cpu, threadTime()-worked)
}

// threadTime returns the CPU time of the current thread.
func threadTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

func (sw *stopwatch) report(b *testing.B) {
	slices.Sort(sw.wall)
	slices.Sort(sw.cpu)
	n := len(sw.wall)
	if n < benchSamples {
		b.Fatalf("measured %d decisions, want at least %d", n, benchSamples)
	}
	b.ReportMetric(float64(sw.wall[n/2]), "p50-ns")
	b.ReportMetric(float64(sw.wall[n*99/100]), "p99-ns")
	b.ReportMetric(float64(sw.wall[n-1]), "max-ns")
	b.ReportMetric(float64(sw.cpu[n*99/100]), "p99-cpu-ns")
	b.ReportMetric(float64(n), "samples")
}

// BenchmarkDecide measures Apply, from an event to the last resulting decision. The first three cases place one gang
// of 64 GPUs that requires a leaf, on a cluster at 90 % with an empty queue. The other cases have five pending gangs
// per node, or eight on the large cluster.
func BenchmarkDecide(b *testing.B) {
	for _, c := range []struct {
		name string
		run  func(b *testing.B, nodes int)
	}{
		{"gang", func(b *testing.B, nodes int) { benchGang(b, nodes, frag90) }},
		{"infeasible", func(b *testing.B, nodes int) { benchGang(b, nodes, infeasible90) }},
		{"empty", func(b *testing.B, nodes int) { benchGang(b, nodes, vacant) }},
		{"decision", benchDecision},
		{"preempt", benchPreempt},
		{"reclaim", benchReclaim},
		{"nodeloss", benchNodeLoss},
		{"steady", benchSteady},
		{"roomy", benchHalfFree},
		{"reserved", benchReserved},
	} {
		for _, nodes := range []int{2000, 12500} {
			b.Run(fmt.Sprint(c.name, "/", nodes), func(b *testing.B) { c.run(b, nodes) })
		}
	}
}

// BenchmarkFixture places the same gang on the cluster states in the directory that GANGD_FIXTURES names. They are
// CSV files with the columns node, rack, gpus and used.
func BenchmarkFixture(b *testing.B) {
	dir := os.Getenv("GANGD_FIXTURES")
	if dir == "" {
		b.Skip("GANGD_FIXTURES names no directory with frag90.csv, infeasible90.csv and empty.csv")
	}
	for _, name := range []string{"frag90", "infeasible90", "empty"} {
		b.Run(name, func(b *testing.B) {
			sc := readStaticCluster(b, filepath.Join(dir, name+".csv"))
			b.ResetTimer()
			for range b.N {
				var sw stopwatch
				for range benchSamples {
					sc.submit(&sw)
				}
				sw.report(b)
			}
		})
	}
}

func queueLengthFor(nodes int) int {
	if nodes > 10_000 {
		return 8 * nodes
	}
	return 5 * nodes
}

// cachedClusters caches clusters, because they take long to fill. A benchmark leaves a cluster as full as it found it.
var cachedClusters = map[string]*benchCluster{}

// busyCluster returns a cluster at 90 % with a long queue. If low is set, only the lower two tiers have pending
// gangs. Otherwise the highest tier has already preempted all that it can.
func busyCluster(b *testing.B, nodes, guaranteed int, low bool) *benchCluster {
	key := fmt.Sprint(nodes, guaranteed, low)
	if bc := cachedClusters[key]; bc != nil {
		bc.tb = b
		return bc
	}
	clear(cachedClusters) // each cluster takes a lot of memory
	runtime.GC()
	bc := newBenchCluster(b, nodes, guaranteed, 1)
	bc.allShapes = bc.shapes
	if low {
		bc.shapes = slices.DeleteFunc(slices.Clone(bc.shapes), func(g gang.Spec) bool { return g.Tier == "interactive" })
	}
	bc.fill(0.9)
	bc.queue(queueLengthFor(nodes))
	cachedClusters[key] = bc
	return bc
}

// benchDecision measures alternating completions and submissions.
func benchDecision(b *testing.B, nodes int) {
	bc := busyCluster(b, nodes, 0, false)
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for len(sw.wall) < benchSamples {
			bc.cycle(&sw)
		}
		sw.report(b)
	}
}

// benchReserved is benchDecision with two windows of 100 nodes each. One is active and reserves its nodes for a tenant
// with a backlog. The other begins the next day.
func benchReserved(b *testing.B, nodes int) {
	bc := busyCluster(b, nodes, 0, false)
	clear(cachedClusters) // The windows stay.
	for day, tenant := range []string{"t0", "t1"} {
		from := bc.now.Add(time.Duration(day) * 24 * time.Hour)
		w := Window{Name: tenant, From: from, Until: from.Add(12 * time.Hour), Tenants: []string{tenant}}
		for i := range 100 {
			w.Nodes = append(w.Nodes, fmt.Sprint("n-", 100*day+i))
		}
		bc.apply(WindowSet{w})
	}
	bc.completeStops()
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for len(sw.wall) < benchSamples {
			bc.cycle(&sw)
		}
		sw.report(b)
	}
}

// cycle times one completion, one arrival, and the stops that they cause.
func (bc *benchCluster) cycle(sw *stopwatch) {
	bc.now = bc.now.Add(70 * time.Millisecond)
	ev := bc.finish()
	sw.time(func() { bc.apply(ev) })
	more := bc.randomSubmission()
	sw.time(func() { bc.apply(more) })
	bc.timeStops(sw)
}

// timeStops completes and times all ordered stops.
func (bc *benchCluster) timeStops(sw *stopwatch) {
	for ev, ok := bc.nextStop(); ok; ev, ok = bc.nextStop() {
		sw.time(func() { bc.apply(ev) })
	}
}

// benchSteady measures 14 arrivals per second, with running gangs ending on schedule.
func benchSteady(b *testing.B, nodes int) {
	bc := busyCluster(b, nodes, 0, false)
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for len(sw.wall) < benchSamples {
			bc.now = bc.now.Add(time.Second / 14)
			for len(bc.e.state.Runs.ByEnd) > 0 && !bc.e.state.Runs.ByEnd[0].End.After(bc.now) && bc.e.state.Runs.ByEnd[0].Stop == nil {
				ev := bc.releaseEvents(bc.e.state.Runs.ByEnd[0])
				sw.time(func() { bc.apply(ev) })
			}
			more := bc.randomSubmission()
			sw.time(func() { bc.apply(more) })
			bc.timeStops(&sw)
		}
		sw.report(b)
	}
}

// benchHalfFree measures gangs of one model that arrive, start immediately and end, on a half-empty cluster with open
// lanes. Other gangs wait for a different kind of node.
func benchHalfFree(b *testing.B, nodes int) {
	cfg := benchConfig(0)
	bc := &benchCluster{tb: b, e: New(cfg), rng: rand.New(rand.NewPCG(1, 2)), now: time.Unix(1_800_000_000, 0), gangs: make(map[gang.ID]Gang)}
	var all Together
	for i := range nodes {
		n := benchNode(fmt.Sprint("n-", i), fmt.Sprint("s", i/128), fmt.Sprint("l", i/16))
		for g := range n.GPUs {
			if i == 0 {
				n.GPUs[g].Model = "H200-141GB"
			}
		}
		all = append(all, NodeSet{n})
	}
	bc.apply(all)
	spec := gang.Spec{Name: "g", Template: "wan", Model: "wan", Tier: "production", GPUs: 8, GPUsPerNode: 8, GPU: "H100-80GB", Estimate: time.Hour}
	for range nodes / 2 {
		bc.apply(bc.submission(spec))
	}
	scarce := spec
	scarce.GPU = "H200-141GB"
	for range 1000 {
		bc.apply(bc.submission(scarce))
	}
	spec.Estimate = 2 * time.Second
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for len(sw.wall) < benchSamples {
			bc.now = bc.now.Add(7 * time.Millisecond)
			ev := bc.submission(spec)
			sw.time(func() { bc.apply(ev) })
			bc.now = bc.now.Add(time.Second)
			sw.time(func() { bc.apply(Release{Seat{ID: ev.Gang.ID, Attempt: 1, Member: 0}}) })
		}
		sw.report(b)
	}
}

// releaseEvents returns the events that end a run.
func (bc *benchCluster) releaseEvents(r *state.Run) Together {
	var out Together
	for m := range r.Place {
		if bc.e.state.Runs.Seats[Seat{ID: r.ID, Attempt: r.Attempt, Member: m}] != nil {
			out = append(out, Release{Seat{ID: r.ID, Attempt: r.Attempt, Member: m}})
		}
	}
	return out
}

// benchPreempt measures submissions that preempt other gangs. Submissions that do not are not counted.
func benchPreempt(b *testing.B, nodes int) {
	benchPlans(b, busyCluster(b, nodes, 0, true), func(bc *benchCluster) Submit {
		spec := bc.allShapes[bc.rng.IntN(len(bc.allShapes))]
		spec.Tier = "interactive"
		return bc.submission(spec)
	})
}

// benchReclaim measures the submissions of a tenant that reclaims its guarantee.
func benchReclaim(b *testing.B, nodes int) {
	benchPlans(b, busyCluster(b, nodes, 8*nodes/4, true), func(bc *benchCluster) Submit {
		spec := bc.allShapes[bc.rng.IntN(len(bc.allShapes))]
		spec.Tier = "production"
		spec.Tenant = "owner"
		return bc.submission(spec)
	})
}

func benchPlans(b *testing.B, bc *benchCluster, next func(*benchCluster) Submit) {
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for tries := 0; len(sw.wall) < benchSamples && tries < 40*benchSamples; tries++ {
			bc.now = bc.now.Add(70 * time.Millisecond)
			ev := next(bc)
			var one stopwatch
			one.time(func() { bc.apply(ev) })
			if slices.ContainsFunc(bc.stops, func(d Stop) bool { return d.For == ev.Gang.ID }) {
				sw.wall = append(sw.wall, one.wall...)
				sw.cpu = append(sw.cpu, one.cpu...)
			}
			bc.completeStops()
			if r := bc.e.state.Runs.ByID[ev.Gang.ID]; r != nil && r.Stop == nil {
				bc.apply(bc.releaseEvents(r))
			} else if bc.e.state.Queue.ByID[ev.Gang.ID] != nil {
				bc.apply(Withdraw{ev.Gang.ID})
			}
			bc.completeStops()
		}
		sw.report(b)
	}
}

// benchNodeLoss measures the loss of a node, which requeues all its gangs, and the node's return.
func benchNodeLoss(b *testing.B, nodes int) {
	bc := busyCluster(b, nodes, 0, false)
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for len(sw.wall) < benchSamples {
			bc.now = bc.now.Add(70 * time.Millisecond)
			n := bc.e.state.Cluster.Nodes()[bc.rng.IntN(nodes)]
			spec := n.Spec
			spec.Schedulable = false
			ev := Together{NodeSet{spec}}
			for _, r := range bc.runsOn(n) {
				ev = append(ev, bc.releaseEvents(r)...)
				g := bc.gangs[r.ID]
				g.Attempt = r.Attempt + 1
				g.Accepted = true
				bc.gangs[r.ID] = g
				ev = append(ev, Submit{g})
			}
			sw.time(func() { bc.apply(ev) })
			bc.completeStops()
			spec.Schedulable = true
			bc.apply(NodeSet{spec})
			bc.completeStops()
		}
		sw.report(b)
	}
}

// runsOn returns the runs that hold GPUs of a node.
func (bc *benchCluster) runsOn(n *cluster.Node) []*state.Run {
	var out []*state.Run
	for _, r := range bc.e.state.Runs.ByArrival() {
		if bc.e.state.Runs.ByID[r.ID] != r {
			continue
		}
		for m := range r.Place {
			if seat := bc.e.state.Runs.Seats[Seat{ID: r.ID, Attempt: r.Attempt, Member: m}]; seat != nil && seat.Node == n {
				out = append(out, r)
				break
			}
		}
	}
	return out
}

// BenchmarkPlacements measures how many gangs per second can be placed, allocated and released on a cluster at 90 %.
func BenchmarkPlacements(b *testing.B) {
	bc := newBenchCluster(b, 2000, 0, 1)
	bc.fill(0.9)
	var ws []*state.Pending
	for range 1000 {
		g := bc.randomSubmission().Gang
		pending, err := admit.Check(bc.e.state.Queue, g, bc.e.state.Tiers[0], bc.e.state.Ledger.Account(g.Spec.Tenant))
		if err != nil {
			b.Fatal(err)
		}
		if pending.Spec.GPUs <= 8 {
			ws = append(ws, pending)
		}
	}
	placed := 0
	b.ResetTimer()
	for i := range b.N {
		pending := ws[i%len(ws)]
		f := bc.e.state.Placer.Place(pending.Timing(bc.now), pending.Sizes[0])
		if f == nil {
			continue
		}
		placed++
		mark := bc.e.state.Cluster.Mark()
		for _, m := range f.Members {
			bc.e.state.Cluster.Allocate(bc.e.state.Cluster.Node(m.Node), cluster.MaskOf(m.GPUs), gang.Need{})
		}
		bc.e.state.Cluster.Commit()
		_ = mark
		for _, m := range f.Members {
			bc.e.state.Cluster.Release(bc.e.state.Cluster.Node(m.Node), cluster.MaskOf(m.GPUs), gang.Need{})
		}
	}
	b.ReportMetric(float64(placed)/b.Elapsed().Seconds(), "placements/s")
}

// usagePattern is a layout of used GPUs, against which one gang of 8 nodes in a leaf of 16 is placed.
type usagePattern int

const (
	// vacant has no used GPUs.
	vacant usagePattern = iota
	// frag90 has 90 % of the GPUs in use. One leaf has 8 free nodes. One in 20 of the other nodes is free, at most 7
	// per leaf. The remaining free GPUs are scattered singly over busy nodes.
	frag90
	// infeasible90 is like frag90, but no leaf has more than 7 free nodes.
	infeasible90
)

const perLeaf = 16

// staticCluster is a cluster with occupied GPUs and an empty queue.
type staticCluster struct {
	b     *testing.B
	e     *Engine
	rng   *rand.Rand
	now   time.Time
	held  []int // the occupied GPUs of each node
	names []string
	seq   int
}

func newStaticCluster(b *testing.B, nodes int, p usagePattern, seed uint64) *staticCluster {
	sc := emptyStaticCluster(b, rand.New(rand.NewPCG(seed, 3)))
	for i := range nodes {
		sc.add(fmt.Sprint("n-", i), fmt.Sprint("s", i/128), fmt.Sprint("l", i/perLeaf), 8)
	}
	if p != vacant {
		sc.fill(sc.draw(nodes, p))
	}
	return sc
}

func emptyStaticCluster(b *testing.B, rng *rand.Rand) *staticCluster {
	return &staticCluster{b: b, e: New(benchConfig(0)), rng: rng, now: time.Unix(1_800_000_000, 0)}
}

func (sc *staticCluster) add(name, spine, leaf string, gpus int) {
	if _, err := sc.e.Apply(NodeSet{benchNode(name, spine, leaf)}, sc.now); err != nil {
		sc.b.Fatal(err)
	}
	sc.names = append(sc.names, name)
	sc.held = append(sc.held, 0)
}

// draw returns the number of used GPUs on each node for a pattern.
func (sc *staticCluster) draw(nodes int, p usagePattern) []int {
	used := make([]int, nodes)
	for i := range used {
		used[i] = 8
	}
	inLeaf := make([]int, (nodes+perLeaf-1)/perLeaf)
	free := 0
	clearNode := func(leaf, most int) bool {
		i := leaf*perLeaf + sc.rng.IntN(perLeaf)
		if i >= nodes || used[i] == 0 || inLeaf[leaf] >= most {
			return false
		}
		used[i] = 0
		inLeaf[leaf]++
		free += 8
		return true
	}
	if p == frag90 {
		leaf := sc.rng.IntN(nodes / perLeaf)
		for inLeaf[leaf] < 8 {
			clearNode(leaf, 8)
		}
	}
	for left := nodes * 96 / 2000; left > 0; {
		if clearNode(sc.rng.IntN(len(inLeaf)), 7) {
			left--
		}
	}
	for want := nodes * 8 / 10; free < want; {
		if i := sc.rng.IntN(nodes); used[i] == 8 {
			used[i]--
			free++
		}
	}
	return used
}

// fill occupies the given number of GPUs on each node.
func (sc *staticCluster) fill(used []int) {
	var all Together
	for i, n := range used {
		if sc.held[i] > 0 {
			all = append(all, Release{Seat{ID: "held", Attempt: 1, Member: i}})
		}
		if n > 0 {
			all = append(all, Occupy{Seat: Seat{ID: "held", Attempt: 1, Member: i}, Place: gang.Member{Node: sc.names[i], GPUs: firstGPUs(n)}})
		}
	}
	sc.held = used
	if _, err := sc.e.Apply(all, sc.now); err != nil {
		sc.b.Fatal(err)
	}
}

// firstGPUs returns the indexes of a node's first n GPUs.
func firstGPUs(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}

// submit times the decision on one gang of 8 nodes in a leaf, and then removes the gang.
func (sc *staticCluster) submit(sw *stopwatch) {
	sc.now = sc.now.Add(time.Second)
	sc.seq++
	g := benchRequest(fmt.Sprint("g", sc.seq), 8, "leaf")
	g.Spec.Tenant = "t1"
	g.Spec.Estimate = time.Minute
	g.Seq = uint64(sc.seq)
	var out []Decision
	sw.time(func() { out, _ = sc.e.Apply(Submit{g}, sc.now) })
	if start, ok := out[0].(Start); ok {
		var ends Together
		for m := range start.Placement {
			ends = append(ends, Release{Seat{ID: g.ID, Attempt: 1, Member: m}})
		}
		sc.apply(ends)
		return
	}
	sc.apply(Withdraw{g.ID})
}

func (sc *staticCluster) apply(ev Event) {
	if _, err := sc.e.Apply(ev, sc.now); err != nil {
		sc.b.Fatal(err)
	}
}

func benchGang(b *testing.B, nodes int, p usagePattern) {
	sc := newStaticCluster(b, nodes, p, 1)
	b.ResetTimer()
	for range b.N {
		var sw stopwatch
		for i := range benchSamples {
			if p != vacant && i%100 == 99 {
				b.StopTimer()
				sc.fill(sc.draw(nodes, p))
				b.StartTimer()
			}
			sc.submit(&sw)
		}
		sw.report(b)
	}
}

func readStaticCluster(b *testing.B, path string) *staticCluster {
	f, err := os.Open(path)
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil {
		b.Fatal(err)
	}
	sc := emptyStaticCluster(b, rand.New(rand.NewPCG(1, 3)))
	var used []int
	for i, row := range rows[1:] {
		gpus, err := strconv.Atoi(row[2])
		if err != nil {
			b.Fatal(err)
		}
		n, err := strconv.Atoi(row[3])
		if err != nil {
			b.Fatal(err)
		}
		sc.add(row[0], fmt.Sprint("s", i/128), row[1], gpus)
		used = append(used, n)
	}
	sc.fill(used)
	return sc
}

// BenchmarkSnapshot measures the cost to a recording agent's main loop when it starts a new file. Another goroutine
// encodes the snapshot.
func BenchmarkSnapshot(b *testing.B) {
	for _, nodes := range []int{2000, 12500} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			bc := busyCluster(b, nodes, 0, false)
			b.ResetTimer()
			for range b.N {
				if got := bc.e.Snapshot(); len(got.Cluster.Nodes) != nodes {
					b.Fatalf("the snapshot has %d nodes, want all of the cluster's", len(got.Cluster.Nodes))
				}
			}
		})
	}
}
