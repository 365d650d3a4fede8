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
	cfg   Config
	plain bool // gangs have one size, and no segments
	lean  bool // GPUs run out before CPU and memory, unless other jobs hold much of them
	e     *Engine
	now   time.Time
	nodes map[string]cluster.Spec
	gangs map[gang.ID]*Gang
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
	// twin was restored from a snapshot, and gets the same events.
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
	p := &fuzzer{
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
		p.cfg.Reclaim = ReclaimCheckpointable
		p.cfg.Consolidate = true
		p.cfg.MinRun = 10 * time.Second
	}
	p.cfg = drawOrganizations(t, p.cfg)
	p.e = New(p.cfg)
	return p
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

func (p *fuzzer) drawNode(t *rapid.T) cluster.Spec {
	id := fmt.Sprint("n", rapid.IntRange(0, 9).Draw(t, "node"))
	s, known := p.nodes[id]
	if !known {
		s = cluster.Spec{ID: id, Name: id, Spot: rapid.IntRange(0, 5).Draw(t, "spot") == 0}
		for range p.cfg.Levels {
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
	s.Capacity = cluster.Room{CPUMHz: rapid.SampledFrom([]int{0, 4000}).Draw(t, "cpu"), MemoryMiB: rapid.SampledFrom([]int{0, 800}).Draw(t, "capacity")}
	s.CoreMHz = 500
	s.Foreign = cluster.Room{CPUMHz: rapid.SampledFrom([]int{0, 0, 1500, 5000}).Draw(t, "foreign cpu"), MemoryMiB: rapid.SampledFrom([]int{0, 0, 300}).Draw(t, "foreign memory")}
	s.GPUs = slices.Clone(s.GPUs)
	s.Draining = rapid.IntRange(0, 9).Draw(t, "draining") == 0
	s.Schedulable = !s.Draining && rapid.IntRange(0, 9).Draw(t, "schedulable") > 0
	for i := range s.GPUs {
		s.GPUs[i].Healthy = rapid.IntRange(0, 9).Draw(t, "healthy") > 0
		s.GPUs[i].Faults = rapid.SampledFrom([]int{0, 0, 0, 1, 3}).Draw(t, "faults")
	}
	p.nodes[id] = s
	return s
}

func (p *fuzzer) drawGang(t *rapid.T) Gang {
	p.seq++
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
		s.DeadlineMillis = p.now.Add(time.Duration(rapid.IntRange(1, 1200).Draw(t, "deadline")) * time.Second).UnixMilli()
	}
	if s.Estimate/time.Second%3 == 0 {
		s.Reuse = gang.ReuseNever
		s.Profile = "sweep"
	}
	if p.lean {
		s.MemberNeed = gang.Need{CPUMHz: 300 * perNode, MemoryMiB: 90 * perNode}
	}
	if rapid.Bool().Draw(t, "checkpoint") {
		s.Checkpoint = &gang.Checkpoint{Every: 30 * time.Second, Cost: time.Duration(rapid.IntRange(0, 12).Draw(t, "cost")) * time.Second, Restore: 3 * time.Second}
	}
	if p.plain {
		p.drawTopology(t, s)
		return Gang{ID: gang.ID(fmt.Sprint("g", p.seq)), Seq: p.seq, Attempt: 1, Spec: s}
	}
	if members == 4 && rapid.Bool().Draw(t, "segment") {
		s.Topology.Segment = 2
	}
	if members > 1 && rapid.Bool().Draw(t, "elastic") {
		s.Elastic = []gang.Size{{GPUs: perNode, Run: 10 * time.Minute}, {GPUs: s.GPUs, Run: 4 * time.Minute}}
	} else if s.Topology.Segment == 0 && perNode < 8 {
		s.MembersPerNode = rapid.IntRange(0, 3).Draw(t, "members per node")
	}
	p.drawTopology(t, s)
	return Gang{ID: gang.ID(fmt.Sprint("g", p.seq)), Seq: p.seq, Attempt: 1, Spec: s}
}

func (p *fuzzer) drawTopology(t *rapid.T, s *gang.Spec) {
	ok := append([]string{""}, p.cfg.Levels...)
	s.Topology.Require = rapid.SampledFrom(ok).Draw(t, "require")
	s.Topology.Prefer = rapid.SampledFrom(ok).Draw(t, "prefer")
}

// apply applies an event to the engine and checks all its decisions.
func (p *fuzzer) apply(t *rapid.T, ev Event) error {
	p.now = p.now.Add(time.Duration(rapid.IntRange(0, 30_000).Draw(t, "ms")) * time.Millisecond)
	return p.applyTimed(t, timedEvent{at: p.now, ev: ev})
}

func (p *fuzzer) applyTimed(t *rapid.T, x timedEvent) error {
	ev := x.ev
	p.events = append(p.events, x)
	p.eventCount++
	decisions, err := p.e.Apply(ev, p.now)
	p.trackWindows(ev)
	p.sameDecisions(t, ev, decisions, err)
	p.sameUncached(t, x, decisions, err)
	fmt.Fprintf(&p.log, "%+v %v\n", decisions, err)
	p.track(ev)
	for _, d := range decisions {
		switch d := d.(type) {
		case Start:
			p.checkStart(t, d)
		case Stop:
			p.checkStop(t, d)
		case CallOff:
			if _, was := p.stopping[d.ID]; !was {
				t.Fatalf("%s was not ordered to stop, and that is called off", d.ID)
			}
			delete(p.stopping, d.ID)
		case Wait:
			for _, id := range d.IDs {
				if !p.waiting[id] {
					t.Fatalf("%s waits, and is not queued", id)
				}
			}
		case Reserve:
			if !p.waiting[d.ID] || d.Start.Before(p.now) {
				t.Fatalf("at %s %s holds a start at %s; it waits: %t", p.now, d.ID, d.Start, p.waiting[d.ID])
			}
		}
	}
	return err
}

// track updates the fuzzer's queue and allocations for an event that the engine accepted.
func (p *fuzzer) track(ev Event) {
	switch ev := ev.(type) {
	case Submit:
		g := ev.Gang
		if p.e.state.Queue.ByID[g.ID] != nil || p.e.state.Runs.Seats[Seat{ID: g.ID, Attempt: g.Attempt, Member: 0}] != nil {
			p.gangs[g.ID] = &g
			p.waiting[g.ID] = true
		}
	case CheckpointSet:
		g := p.gangs[ev.ID]
		g.Home = ev.Home
		g.Upload = ev.Upload
		g.Done = ev.Done
	case Withdraw:
		delete(p.waiting, ev.ID)
	case Release:
		delete(p.held, ev.Seat)
		delete(p.stopping, ev.Seat.ID)
	case Together:
		for _, one := range ev {
			p.track(one)
		}
	}
}

func (p *fuzzer) Node(t *rapid.T) { must(t, p.apply(t, NodeSet{p.drawNode(t)})) }

// Gone removes a node. The engine must refuse that while a member runs on it.
func (p *fuzzer) Gone(t *rapid.T) {
	nodes := p.e.Cluster().Nodes()
	if len(nodes) < 2 {
		t.Skip("it is the last")
	}
	n := rapid.SampledFrom(nodes).Draw(t, "gone").ID
	held := p.e.Cluster().Node(n).Used() != 0
	if err := p.apply(t, NodeGone{n}); held != (err != nil) {
		t.Fatalf("node %s, held %t, is removed: %v", n, held, err)
	}
	if !held {
		delete(p.nodes, n)
	}
}

func (p *fuzzer) Submit(t *rapid.T) { _ = p.apply(t, Submit{p.drawGang(t)}) }

// Learn reports a measured load time.
func (p *fuzzer) Learn(t *rapid.T) {
	load := rapid.SampledFrom([]time.Duration{0, 2 * time.Second, time.Minute}).Draw(t, "load")
	must(t, p.apply(t, ModelLoad{rapid.SampledFrom(gangModels[1:]).Draw(t, "model"), load}))
}

func (p *fuzzer) Tick(t *rapid.T) { must(t, p.apply(t, Tick{})) }

// Together applies several events at one instant.
func (p *fuzzer) Together(t *rapid.T) {
	all := Together{NodeSet{p.drawNode(t)}}
	for range rapid.IntRange(0, 3).Draw(t, "submissions") {
		g := p.drawGang(t)
		g.Accepted = true
		all = append(all, Submit{g})
	}
	must(t, p.apply(t, all))
}

// running returns the gangs that hold GPUs, in a fixed order.
func (p *fuzzer) running() []gang.ID {
	seen := make(map[gang.ID]bool)
	var out []gang.ID
	for s := range p.held {
		if !seen[s.ID] {
			seen[s.ID] = true
			out = append(out, s.ID)
		}
	}
	slices.Sort(out)
	return out
}

// releaseEvents returns the events that end a gang's attempt.
func (p *fuzzer) releaseEvents(id gang.ID) Together {
	var out Together
	for i := range 8 {
		for attempt := range p.gangs[id].Attempt + 1 {
			if s := (Seat{ID: id, Attempt: attempt, Member: i}); p.held[s].Node != "" {
				out = append(out, Release{s})
			}
		}
	}
	return out
}

func (p *fuzzer) pick(t *rapid.T) gang.ID {
	ids := p.running()
	if len(ids) == 0 {
		t.Skip("nothing runs")
	}
	return rapid.SampledFrom(ids).Draw(t, "gang")
}

func (p *fuzzer) Finish(t *rapid.T) {
	id := p.pick(t)
	if p.waiting[id] {
		t.Skip("it waits for another attempt")
	}
	must(t, p.apply(t, p.releaseEvents(id)))
}

// Requeue ends a running or stopping attempt, and queues its gang again.
func (p *fuzzer) Requeue(t *rapid.T) {
	id := p.pick(t)
	if p.waiting[id] {
		t.Skip("it waits already")
	}
	g := *p.gangs[id]
	if g.Spec.Checkpoint != nil {
		g.Done += time.Duration(rapid.IntRange(0, 60).Draw(t, "done")) * time.Second
	}
	g.Attempt = g.Attempt + 1
	g.Accepted = true
	if rapid.Bool().Draw(t, "avoid") {
		g.Avoid = []string{p.anyNode(id)}
	}
	g.NotBefore = time.Time{}
	if rapid.IntRange(0, 2).Draw(t, "rests") == 0 {
		g.NotBefore = p.now.Add(time.Duration(rapid.IntRange(0, 120).Draw(t, "rest")) * time.Second)
	}
	g.Home = nil
	g.Upload = UploadDone
	if g.Spec.Checkpoint != nil && !p.plain {
		g.Home = p.nodesOf(id)
		g.Upload = rapid.SampledFrom([]Upload{UploadDone, UploadAtHome, UploadAwaited}).Draw(t, "upload")
		g.UploadTime = time.Duration(rapid.IntRange(0, 60).Draw(t, "upload time")) * time.Second
	}
	must(t, p.apply(t, append(p.releaseEvents(id), Submit{g})))
}

// nodesOf lists the nodes of a gang's last attempt, by member.
func (p *fuzzer) nodesOf(id gang.ID) (nodes []string) {
	for {
		m, placed := p.placed[Seat{ID: id, Attempt: p.gangs[id].Attempt, Member: len(nodes)}]
		if !placed {
			return nodes
		}
		nodes = append(nodes, m.Node)
	}
}

// Uploaded ends a pending gang's upload, or loses it.
func (p *fuzzer) Uploaded(t *rapid.T) {
	uploading := slices.DeleteFunc(p.e.queuedIDs(), func(id gang.ID) bool { return p.gangs[id].Upload == UploadDone })
	if len(uploading) == 0 {
		t.Skip("nothing is uploaded")
	}
	g := p.gangs[rapid.SampledFrom(uploading).Draw(t, "gang")]
	ev := CheckpointSet{ID: g.ID, Home: g.Home, Done: g.Done}
	if rapid.Bool().Draw(t, "lost") {
		ev = CheckpointSet{ID: g.ID, Done: g.Done / 2}
	}
	must(t, p.apply(t, ev))
}

// Warm reports that a lane has closed, or that a lane from an earlier engine was found.
func (p *fuzzer) Warm(t *rapid.T) {
	n := p.drawNode(t)
	if p.e.Cluster().Node(n.ID) == nil {
		t.Skip("there is no such node yet")
	}
	k := rapid.IntRange(1, len(n.GPUs)).Draw(t, "gpus")
	m := gang.Member{Node: n.ID}
	for _, g := range n.GPUs[:k] {
		m.GPUs = append(m.GPUs, g.Index)
	}
	must(t, p.apply(t, Together{NodeSet{n}, Warm{Place: m, Model: rapid.SampledFrom(gangModels).Draw(t, "model")}}))
}

func (p *fuzzer) anyNode(id gang.ID) string {
	for i := range 8 {
		if m := p.held[Seat{ID: id, Attempt: p.gangs[id].Attempt, Member: i}]; m.Node != "" {
			return m.Node
		}
	}
	return "n0"
}

func (p *fuzzer) Withdraw(t *rapid.T) {
	queue := p.e.queuedIDs()
	if len(queue) == 0 {
		t.Skip("nothing waits")
	}
	must(t, p.apply(t, Withdraw{rapid.SampledFrom(queue).Draw(t, "gang")}))
}

func must(t *rapid.T, err error) {
	if err != nil {
		t.Fatal(err)
	}
}
