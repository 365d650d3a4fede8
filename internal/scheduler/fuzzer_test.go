package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// fuzzer drives an engine with random events, tracks the allocated GPUs independently, and checks every decision
// against the rules. rapid calls its exported methods as actions.
type fuzzer struct {
	cfg         Config
	simpleGangs bool // set if gangs have one size and no segments
	smallNeeds  bool // set if GPUs run out before CPU and memory, unless other jobs hold much of those
	e           *Engine
	now         time.Time
	nodes       map[string]cluster.Spec
	gangs       map[gang.ID]*Gang
	// held holds the members of each attempt that were not released.
	held map[Seat]gang.Member
	// placed holds all members, including released ones.
	placed  map[Seat]gang.Member
	began   map[gang.ID]time.Time
	waiting map[gang.ID]bool
	// stopping holds the attempts that were ordered to stop.
	stopping map[gang.ID]Stop
	seq      uint64
	windows  []Window
	// log and events record the run for a replay.
	log    strings.Builder
	events []timedEvent
	// twin is an engine that was restored from a snapshot. It gets the same events.
	twin *Engine
	// uncached gets the same events with its cache off.
	uncached *Engine
	// eventCount counts the events, except those that only check for a fixed point.
	eventCount int
}

type timedEvent struct {
	at       time.Time
	ev       Event
	failover bool // the event rebuilds a new engine after a failover
}

func newFuzzer(t *rapid.T) *fuzzer {
	levels := []string{"region", "spine", "leaf"}[:rapid.IntRange(0, 3).Draw(t, "levels")]
	share := func(label string) float64 { return rapid.SampledFrom([]float64{0, 0, 0.1, 0.3}).Draw(t, label) }
	fz := &fuzzer{
		cfg: Config{
			Levels: levels,
			Tiers: []Tier{
				{Name: "low", Priority: 1, MinShare: share("min share of low"), Grace: 10 * time.Second, ScaledProtection: rapid.Bool().Draw(t, "scaled protection")},
				{Name: "high", Priority: 3, Preempts: []string{"low", "mid"}, Grace: 10 * time.Second, TargetWait: rapid.SampledFrom([]time.Duration{0, time.Minute}).Draw(t, "target wait")},
				{Name: "mid", Priority: 2, Preempts: []string{"low"}, Grace: 5 * time.Second, MinShare: share("min share of mid"), Protected: time.Minute},
			},
			Tenants:    []Tenant{{Name: "a", Weight: 3}, {Name: "b", Guaranteed: 8}, {Name: "c", MaxGPUs: 16}},
			Models:     []Model{{Name: "wan", Load: 40 * time.Second, Speed: map[string]float64{"B200": 2}}, {Name: "ltx", Load: 20 * time.Second, MinWarm: 1}},
			HalfLife:   rapid.SampledFrom([]time.Duration{0, time.Minute, time.Hour}).Draw(t, "half life"),
			FloodLimit: time.Minute,
			Opening:    rapid.SampledFrom([]time.Duration{0, time.Second}).Draw(t, "opening"),
		},
		now:   time.Unix(1_800_000_000, 0),
		nodes: make(map[string]cluster.Spec), gangs: make(map[gang.ID]*Gang), held: make(map[Seat]gang.Member), placed: make(map[Seat]gang.Member),
		began: make(map[gang.ID]time.Time), waiting: make(map[gang.ID]bool), stopping: make(map[gang.ID]Stop),
	}
	if rapid.Bool().Draw(t, "reviews") {
		fz.cfg.Reclaim = ReclaimCheckpointable
		fz.cfg.Consolidate = true
		fz.cfg.MinRun = 10 * time.Second
	}
	fz.cfg = drawOrganizations(t, fz.cfg)
	fz.e = New(fz.cfg)
	return fz
}

// drawOrganizations sometimes groups the tenants.
func drawOrganizations(t *rapid.T, c Config) Config {
	c.Organizations = nil
	c.Tenants = slices.Clone(c.Tenants)
	if rapid.Bool().Draw(t, "organizations") {
		c.Organizations = []Organization{{Name: "x", Weight: 2, MaxGPUs: 12}, {Name: "y", Guaranteed: 12}}
	}
	for i := 0; i < len(c.Tenants) && c.Organizations != nil; i++ {
		c.Tenants[i].Organization = rapid.SampledFrom([]string{"x", "y", ""}).Draw(t, "organization")
	}
	return c
}

var gpuModels = []string{"H100", "B200"}

// gangModels lists the models of gangs: none, two with weights, and one without.
var gangModels = []string{"", "wan", "light", "ltx"}

func (fz *fuzzer) drawNode(t *rapid.T) cluster.Spec {
	id := fmt.Sprint("n", rapid.IntRange(0, 9).Draw(t, "node"))
	s, known := fz.nodes[id]
	if !known {
		s = cluster.Spec{ID: id, Name: id, Spot: rapid.IntRange(0, 5).Draw(t, "spot") == 0}
		for range fz.cfg.Levels {
			s.Domains = append(s.Domains, fmt.Sprint("d", rapid.IntRange(0, 1).Draw(t, "domain")))
		}
		model := rapid.SampledFrom(gpuModels).Draw(t, "model")
		island := rapid.SampledFrom([]int{2, 4, 8}).Draw(t, "island")
		numa := rapid.SampledFrom([]int{8, 4, 3}).Draw(t, "numa")
		memory := rapid.SampledFrom([]int{40, 80}).Draw(t, "memory") << 10
		for i := range rapid.SampledFrom([]int{2, 4, 8}).Draw(t, "gpus") {
			s.GPUs = append(s.GPUs, cluster.GPU{UUID: fmt.Sprint(id, "/", i), Index: i, Model: model, MemoryMiB: memory, Island: i / island, NUMA: i / numa})
		}
	}
	// An unknown capacity is no limit. The resources that other jobs hold vary.
	s.Capacity = cluster.Resources{CPUMHz: rapid.SampledFrom([]int{0, 4000}).Draw(t, "cpu"), MemoryMiB: rapid.SampledFrom([]int{0, 800}).Draw(t, "capacity")}
	s.CoreMHz = 500
	s.Foreign = cluster.Resources{CPUMHz: rapid.SampledFrom([]int{0, 0, 1500, 5000}).Draw(t, "foreign cpu"), MemoryMiB: rapid.SampledFrom([]int{0, 0, 300}).Draw(t, "foreign memory")}
	s.GPUs = slices.Clone(s.GPUs)
	s.Draining = rapid.IntRange(0, 9).Draw(t, "draining") == 0
	s.Schedulable = !s.Draining && rapid.IntRange(0, 9).Draw(t, "schedulable") > 0
	for i := range s.GPUs {
		s.GPUs[i].Healthy = rapid.IntRange(0, 9).Draw(t, "healthy") > 0
		s.GPUs[i].Faults = rapid.SampledFrom([]int{0, 0, 0, 1, 3}).Draw(t, "faults")
	}
	fz.nodes[id] = s
	return s
}

func (fz *fuzzer) drawGang(t *rapid.T) Gang {
	fz.seq++
	perNode := rapid.SampledFrom([]int{1, 2, 4, 8}).Draw(t, "per_node")
	members := rapid.IntRange(1, 4).Draw(t, "members")
	s := &gang.Spec{
		Name: "g", Template: "ddim", Tier: rapid.SampledFrom([]string{"low", "mid", "high"}).Draw(t, "tier"),
		Tenant: rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}).Draw(t, "tenant"), GPUsPerNode: perNode, GPUs: perNode * members,
		GPU:          rapid.SampledFrom([]string{"", "", "H100", "B200"}).Draw(t, "model"),
		GPUMemoryMiB: rapid.SampledFrom([]int{0, 0, 60}).Draw(t, "memory") << 10,
		Model:        rapid.SampledFrom(gangModels).Draw(t, "weights"),
		Estimate:     time.Duration(rapid.IntRange(1, 600).Draw(t, "estimate")) * time.Second,
		Derived: gang.Derived{MemberNeed: rapid.SampledFrom([]gang.Need{
			{}, {}, {CPUMHz: 100, MemoryMiB: 50}, {CPUMHz: 700, MemoryMiB: 400}, {Cores: 3}, {MemoryMiB: 700},
		}).Draw(t, "need")},
		Pinned: rapid.IntRange(0, 5).Draw(t, "pinned") == 0,
	}
	if rapid.IntRange(0, 4).Draw(t, "has deadline") == 0 {
		s.DeadlineMillis = fz.now.Add(time.Duration(rapid.IntRange(1, 1200).Draw(t, "deadline")) * time.Second).UnixMilli()
	}
	if s.Estimate/time.Second%3 == 0 {
		s.Reuse = gang.ReuseNever
		s.Profile = "sweep"
	}
	if fz.smallNeeds {
		s.MemberNeed = gang.Need{CPUMHz: 300 * perNode, MemoryMiB: 90 * perNode}
	}
	if rapid.Bool().Draw(t, "checkpoint") {
		s.Checkpoint = &gang.Checkpoint{Every: 30 * time.Second, Cost: time.Duration(rapid.IntRange(0, 12).Draw(t, "cost")) * time.Second, Restore: 3 * time.Second}
	}
	if fz.simpleGangs {
		fz.drawTopology(t, s)
		return Gang{ID: gang.ID(fmt.Sprint("g", fz.seq)), Seq: fz.seq, Attempt: 1, Spec: s}
	}
	if members == 4 && rapid.Bool().Draw(t, "segment") {
		s.Topology.Segment = 2
	}
	if members > 1 && rapid.Bool().Draw(t, "elastic") {
		s.Elastic = []gang.Size{{GPUs: perNode, Run: 10 * time.Minute}, {GPUs: s.GPUs, Run: 4 * time.Minute}}
	} else if s.Topology.Segment == 0 && perNode < 8 {
		s.MembersPerNode = rapid.IntRange(0, 3).Draw(t, "members per node")
	}
	fz.drawTopology(t, s)
	return Gang{ID: gang.ID(fmt.Sprint("g", fz.seq)), Seq: fz.seq, Attempt: 1, Spec: s}
}

func (fz *fuzzer) drawTopology(t *rapid.T, s *gang.Spec) {
	ok := append([]string{""}, fz.cfg.Levels...)
	s.Topology.Require = rapid.SampledFrom(ok).Draw(t, "require")
	s.Topology.Prefer = rapid.SampledFrom(ok).Draw(t, "prefer")
}

// apply applies an event to the engine and checks all its decisions.
func (fz *fuzzer) apply(t *rapid.T, ev Event) error {
	fz.now = fz.now.Add(time.Duration(rapid.IntRange(0, 30_000).Draw(t, "ms")) * time.Millisecond)
	return fz.applyTimed(t, timedEvent{at: fz.now, ev: ev})
}

func (fz *fuzzer) applyTimed(t *rapid.T, timed timedEvent) error {
	ev := timed.ev
	fz.events = append(fz.events, timed)
	fz.eventCount++
	decisions, err := fz.e.Apply(ev, fz.now)
	fz.trackWindows(ev)
	fz.checkTwinDecisions(t, ev, decisions, err)
	fz.checkUncachedDecisions(t, timed, decisions, err)
	fmt.Fprintf(&fz.log, "%+v %v\n", decisions, err)
	fz.track(ev)
	for _, d := range decisions {
		switch d := d.(type) {
		case Start:
			fz.checkStart(t, d)
		case Stop:
			fz.checkStop(t, d)
		case CallOff:
			if _, was := fz.stopping[d.ID]; !was {
				t.Fatalf("got a CallOff for %s, which was not ordered to stop", d.ID)
			}
			delete(fz.stopping, d.ID)
		case Wait:
			for _, id := range d.IDs {
				if !fz.waiting[id] {
					t.Fatalf("got a Wait for %s, which is not queued", id)
				}
			}
		case Reserve:
			if !fz.waiting[d.ID] || d.Start.Before(fz.now) {
				t.Fatalf("at %s, %s reserved a start at %s (pending: %t), want a pending gang and no start in the past", fz.now, d.ID, d.Start, fz.waiting[d.ID])
			}
		}
	}
	return err
}

// track updates the fuzzer's queue and allocations for an event that the engine accepted.
func (fz *fuzzer) track(ev Event) {
	switch ev := ev.(type) {
	case Submit:
		g := ev.Gang
		if fz.e.state.Queue.ByID[g.ID] != nil || fz.e.state.Runs.Seats[Seat{ID: g.ID, Attempt: g.Attempt, Member: 0}] != nil {
			fz.gangs[g.ID] = &g
			fz.waiting[g.ID] = true
		}
	case CheckpointSet:
		g := fz.gangs[ev.ID]
		g.Home = ev.Home
		g.Upload = ev.Upload
		g.Done = ev.Done
	case Withdraw:
		delete(fz.waiting, ev.ID)
	case Release:
		delete(fz.held, ev.Seat)
		delete(fz.stopping, ev.Seat.ID)
	case Together:
		for _, one := range ev {
			fz.track(one)
		}
	}
}

func (fz *fuzzer) Node(t *rapid.T) { must(t, fz.apply(t, NodeSet{fz.drawNode(t)})) }

// Gone removes a node. The engine must refuse that while a member runs on it.
func (fz *fuzzer) Gone(t *rapid.T) {
	nodes := fz.e.Cluster().Nodes()
	if len(nodes) < 2 {
		t.Skip("only one node is left")
	}
	n := rapid.SampledFrom(nodes).Draw(t, "gone").ID
	held := fz.e.Cluster().Node(n).Used() != 0
	if err := fz.apply(t, NodeGone{n}); held != (err != nil) {
		t.Fatalf("removing node %s (GPUs allocated: %t) returned %v", n, held, err)
	}
	if !held {
		delete(fz.nodes, n)
	}
}

func (fz *fuzzer) Submit(t *rapid.T) { _ = fz.apply(t, Submit{fz.drawGang(t)}) }

// Learn reports a measured load time.
func (fz *fuzzer) Learn(t *rapid.T) {
	load := rapid.SampledFrom([]time.Duration{0, 2 * time.Second, time.Minute}).Draw(t, "load")
	must(t, fz.apply(t, ModelLoad{rapid.SampledFrom(gangModels[1:]).Draw(t, "model"), load}))
}

func (fz *fuzzer) Tick(t *rapid.T) { must(t, fz.apply(t, Tick{})) }

// Together applies several events at one instant.
func (fz *fuzzer) Together(t *rapid.T) {
	all := Together{NodeSet{fz.drawNode(t)}}
	for range rapid.IntRange(0, 3).Draw(t, "submissions") {
		g := fz.drawGang(t)
		g.Accepted = true
		all = append(all, Submit{g})
	}
	must(t, fz.apply(t, all))
}

// running returns the gangs that hold GPUs, in a fixed order.
func (fz *fuzzer) running() []gang.ID {
	seen := make(map[gang.ID]bool)
	var out []gang.ID
	for s := range fz.held {
		if !seen[s.ID] {
			seen[s.ID] = true
			out = append(out, s.ID)
		}
	}
	slices.Sort(out)
	return out
}

// releaseEvents returns the events that end a gang's attempt.
func (fz *fuzzer) releaseEvents(id gang.ID) Together {
	var out Together
	for i := range 8 {
		for attempt := range fz.gangs[id].Attempt + 1 {
			if s := (Seat{ID: id, Attempt: attempt, Member: i}); fz.held[s].Node != "" {
				out = append(out, Release{s})
			}
		}
	}
	return out
}

func (fz *fuzzer) pickRunning(t *rapid.T) gang.ID {
	ids := fz.running()
	if len(ids) == 0 {
		t.Skip("no gang is running")
	}
	return rapid.SampledFrom(ids).Draw(t, "gang")
}

func (fz *fuzzer) Finish(t *rapid.T) {
	id := fz.pickRunning(t)
	if fz.waiting[id] {
		t.Skip("the gang is queued for another attempt")
	}
	must(t, fz.apply(t, fz.releaseEvents(id)))
}

// Requeue ends a running or stopping attempt, and queues its gang again.
func (fz *fuzzer) Requeue(t *rapid.T) {
	id := fz.pickRunning(t)
	if fz.waiting[id] {
		t.Skip("the gang is already queued")
	}
	g := *fz.gangs[id]
	if g.Spec.Checkpoint != nil {
		g.Done += time.Duration(rapid.IntRange(0, 60).Draw(t, "done")) * time.Second
	}
	g.Attempt++
	g.Accepted = true
	if rapid.Bool().Draw(t, "avoid") {
		g.Avoid = []string{fz.anyNode(id)}
	}
	g.NotBefore = time.Time{}
	if rapid.IntRange(0, 2).Draw(t, "rests") == 0 {
		g.NotBefore = fz.now.Add(time.Duration(rapid.IntRange(0, 120).Draw(t, "rest")) * time.Second)
	}
	g.Home = nil
	g.Upload = UploadDone
	if g.Spec.Checkpoint != nil && !fz.simpleGangs {
		g.Home = fz.nodesOf(id)
		g.Upload = rapid.SampledFrom([]Upload{UploadDone, UploadAtHome, UploadAwaited}).Draw(t, "upload")
		g.UploadTime = time.Duration(rapid.IntRange(0, 60).Draw(t, "upload time")) * time.Second
	}
	must(t, fz.apply(t, append(fz.releaseEvents(id), Submit{g})))
}

// nodesOf lists the nodes of a gang's last attempt, by member.
func (fz *fuzzer) nodesOf(id gang.ID) (nodes []string) {
	for {
		m, placed := fz.placed[Seat{ID: id, Attempt: fz.gangs[id].Attempt, Member: len(nodes)}]
		if !placed {
			return nodes
		}
		nodes = append(nodes, m.Node)
	}
}

// Uploaded ends a pending gang's checkpoint upload, or reports that the checkpoint was lost.
func (fz *fuzzer) Uploaded(t *rapid.T) {
	uploading := slices.DeleteFunc(fz.e.queuedIDs(), func(id gang.ID) bool { return fz.gangs[id].Upload == UploadDone })
	if len(uploading) == 0 {
		t.Skip("no gang is uploading")
	}
	g := fz.gangs[rapid.SampledFrom(uploading).Draw(t, "gang")]
	ev := CheckpointSet{ID: g.ID, Home: g.Home, Done: g.Done}
	if rapid.Bool().Draw(t, "lost") {
		ev = CheckpointSet{ID: g.ID, Done: g.Done / 2}
	}
	must(t, fz.apply(t, ev))
}

// Warm reports that a lane has closed, or that a lane from an earlier engine was found.
func (fz *fuzzer) Warm(t *rapid.T) {
	n := fz.drawNode(t)
	if fz.e.Cluster().Node(n.ID) == nil {
		t.Skip("there is no such node yet")
	}
	k := rapid.IntRange(1, len(n.GPUs)).Draw(t, "gpus")
	m := gang.Member{Node: n.ID}
	for _, g := range n.GPUs[:k] {
		m.GPUs = append(m.GPUs, g.Index)
	}
	must(t, fz.apply(t, Together{NodeSet{n}, Warm{Place: m, Model: rapid.SampledFrom(gangModels).Draw(t, "model")}}))
}

func (fz *fuzzer) anyNode(id gang.ID) string {
	for i := range 8 {
		if m := fz.held[Seat{ID: id, Attempt: fz.gangs[id].Attempt, Member: i}]; m.Node != "" {
			return m.Node
		}
	}
	return "n0"
}

func (fz *fuzzer) Withdraw(t *rapid.T) {
	queue := fz.e.queuedIDs()
	if len(queue) == 0 {
		t.Skip("no gang is pending")
	}
	must(t, fz.apply(t, Withdraw{rapid.SampledFrom(queue).Draw(t, "gang")}))
}

func must(t *rapid.T, err error) {
	if err != nil {
		t.Fatal(err)
	}
}
