package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// world is a single-threaded, seeded simulation of a cluster. The core is real, Consul is a map, and Nomad and the
// keepers are small models. Messages are delivered in random order, but in order for each source.
type world struct {
	maxOpening int

	requiredCheck check.Requirement

	// failsToLoad, if set, reports whether a keeper's runner crashes while it loads its model.
	failsToLoad func(*simKeeper) bool
	// reportsBadModel makes such a runner say that the model is invalid.
	reportsBadModel bool

	slowPrefetch bool // the test answers prefetch orders itself

	t     testing.TB
	rng   *rand.Rand
	now   time.Time
	core  *Core
	fence uint64

	kv      map[string][]byte
	nodes   []*simNode
	jobs    map[string]*simJob
	keepers map[gang.LaneID]*simKeeper
	// inbox holds the inputs in transit to the core, keyed by source.
	inbox map[string][]msg.Input
	// calls holds the core's pending Nomad and blob store calls. A lane's calls share the lane's ID as their key, so
	// that they run in order.
	calls map[string][]msg.Action

	opened   map[gang.LaneID]bool // the lanes that this term has asked Nomad to open
	ended    map[gang.ID]gang.State
	answers  map[int]msg.Answer
	manifest map[gang.ID]msg.Manifest
	saved    map[gang.ID][]gang.Saved // committed checkpoints, newest first
	archived map[gang.ID]ganginfo.Status
	// delivered holds the members whose files their nodes have uploaded.
	delivered []simDelivery
	counts    map[string]int
	finished  map[msg.Run]int // number of ranks that have finished
	trace     []string
	// version is the template's current version in Nomad, and oldestVersion is the oldest that Nomad still has.
	version, oldestVersion uint64
	// maxFinished is how many ended gangs are kept; 0 means 1000.
	maxFinished int
	// expectFaults is true if the core may report internal faults.
	expectFaults bool
	// laneIdle is how long a lane stays open without a gang.
	laneIdle time.Duration
	models   []scheduler.Model
	capacity capacity.Config
	policy   policy.Rules
	// retention is Config.Retention.
	retention time.Duration
	// fixedSizeResume is true if runners can only resume at the size at which they saved.
	fixedSizeResume bool
	// storeDown is true while all blob store calls fail.
	storeDown bool
	verifyErr error // the result of the leader's checkpoint verification
	// editRules, if set, changes the rules of the following terms.
	editRules func(*scheduler.Config)
	// templateErr is the result of template probes.
	templateErr error
	// writesVolume and onNFS apply to all keepers: whether they can write to a volume, and whether that volume is on
	// a file server.
	writesVolume, onNFS bool
	// noProtocol is true if gangs run ordinary programs, which report no steps.
	noProtocol bool
	// neverResets is true if the template prevents the reset of a lane.
	neverResets bool
	// onSave, if set, answers SaveRun in place of the keeper model.
	onSave func(*simKeeper, msg.SaveRun)
	// parts holds the finished uploads of the members' parts of local saves. A value is nil for success, or the
	// reason why the part is lost.
	parts map[simPart]error
	// runSteps is how many steps a run has.
	runSteps int
	// isolated is a node that can reach no other node. readOnly lists the nodes that cannot write to the blob store.
	isolated string
	readOnly []string
	// restored is true once Consul has been restored from a snapshot.
	restored bool
	// parkBytes is the template's park_memory.
	parkBytes int64
	// nodeMemoryPercent is the template's gangd_node_memory_percent.
	nodeMemoryPercent int
	// templateNeed is the template's resources, as a probe reports them.
	templateNeed gang.Need
	// actions and events hold the core's latest actions and the engine's latest events.
	actions []msg.Action
	events  []scheduler.Event
	// onRound, if set, receives the event of each round of the engine.
	onRound func(scheduler.Event)
	// saving holds the checkpoints that this term has ordered, until their commits are acknowledged.
	saving map[msg.Run]orderedSave
}

type simNode struct {
	variant      string // its GPU variant
	id           string
	uuids        []string
	dead, silent bool
	notice       *msg.SpotNotice
	class        string
	spool        simSpool
}

type simJob struct {
	order   msg.OpenLane
	alloc   string
	started bool
	ended   bool
}

const (
	simSteps = 6 // the default number of steps in a run
	simLease = 15 * time.Second
	// tailLines is the number of trace lines that are printed on failure.
	tailLines = 60
)

// newWorld returns a simulated cluster in its first term. seed seeds the order of events, nodes is the number of
// eight-GPU nodes, and nodesPerLeaf is how many of them share a leaf switch.
func newWorld(t testing.TB, seed uint64, nodes, nodesPerLeaf int) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_800_000_000, 0),
		kv: make(map[string][]byte), jobs: make(map[string]*simJob), keepers: make(map[gang.LaneID]*simKeeper),
		inbox: make(map[string][]msg.Input), calls: make(map[string][]msg.Action),
		ended: make(map[gang.ID]gang.State), answers: make(map[int]msg.Answer), manifest: make(map[gang.ID]msg.Manifest), saved: make(map[gang.ID][]gang.Saved), archived: make(map[gang.ID]ganginfo.Status), counts: make(map[string]int),
		finished: make(map[msg.Run]int), version: 1, runSteps: simSteps,
	}
	for i := range nodes {
		n := &simNode{id: fmt.Sprintf("node-%d", i)}
		for g := range 8 {
			n.uuids = append(n.uuids, fmt.Sprintf("GPU-%d-%d", i, g))
		}
		w.nodes = append(w.nodes, n)
	}
	w.startTerm(nodesPerLeaf)
	return w
}

// nodeView returns Nomad's view of node i, in a cluster with nodesPerLeaf nodes on each leaf switch.
func (w *world) nodeView(i, nodesPerLeaf int) msg.NodeView {
	n := w.nodes[i]
	devices := make(map[string]msg.GPUView)
	for _, g := range n.gpus() {
		g.Variant = n.variant
		devices[g.UUID] = g
	}
	return msg.NodeView{ID: n.id, Class: n.class, Name: "client-" + n.id[5:], Ready: !n.dead, Down: n.dead, Eligible: true, Domains: []string{fmt.Sprintf("l%d", i/nodesPerLeaf)}, Devices: devices}
}

// worldRules is the default scheduler configuration. The other tiers preempt background work.
var worldRules = scheduler.Config{
	Levels: []string{"leaf"},
	Tiers: []scheduler.Tier{
		{Name: "interactive", Priority: 300, Preempts: []string{"background"}, Grace: 5 * time.Second},
		{Name: "production", Priority: 200, Preempts: []string{"background"}, Grace: 5 * time.Second},
		{Name: "background", Priority: 100, MinShare: 0.1, Protected: 100 * time.Millisecond},
	},
	Tenants:  []scheduler.Tenant{{Name: "a", Weight: 2, Guaranteed: 8}, {Name: "b", MaxGPUs: 16}},
	HalfLife: time.Hour,
}

// startTerm starts a new term: a new core reads the store, and Nomad, the nodes and the keepers resend their state.
func (w *world) startTerm(nodesPerLeaf int) {
	w.fence++
	w.inbox = make(map[string][]msg.Input)
	w.calls = make(map[string][]msg.Action)
	w.saving = make(map[msg.Run]orderedSave)
	w.opened = make(map[gang.LaneID]bool)
	rules := worldRules
	rules.Models = w.models
	if w.editRules != nil {
		w.editRules(&rules)
	}
	w.core = NewCore(Config{
		Rules: rules, Policy: w.policy, AuditTimers: true, MaxOpening: w.maxOpening,
		Fence: w.term(), SealKey: "secret", ReadyTimeout: 20 * time.Second, Lease: simLease, MaxQueue: 1000, MaxFinished: cmp.Or(w.maxFinished, 1000),
		LaneIdle: w.laneIdle, Retention: w.retention, Capacity: w.capacity, RequiredCheck: w.requiredCheck,
		Applied: func(ev scheduler.Event, _ time.Time, _ []scheduler.Decision, _ error) {
			w.events = appendRecent(w.events, ev)
			if w.onRound != nil {
				w.onRound(ev)
			}
		},
	})
	var records []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(w.kv)) {
		if key != gang.EpochKey {
			records = append(records, recovery.KV{Key: key, Value: w.kv[key]})
		}
	}
	found, err := recovery.Reconcile(records, w.now)
	w.must(err)
	w.commit(found.Repairs)
	w.send(found.Restored)
	var views []msg.NodeView
	for i := range w.nodes {
		views = append(views, w.nodeView(i, nodesPerLeaf))
	}
	w.post("nomad", msg.TemplateSeen{Name: "ddim", Version: w.version})
	w.post("nomad", msg.NodesListed{Nodes: views})
	var jobs []msg.LaneJob
	for _, id := range slices.Sorted(maps.Keys(w.jobs)) {
		jobs = append(jobs, w.jobs[id].view(id))
	}
	w.post("nomad", msg.LaneJobsListed{Jobs: jobs})
	for _, n := range w.nodes {
		if !n.dead && !n.silent {
			w.reportHost(n)
		}
	}
	for _, k := range w.keepersInOrder() {
		if !k.disconnected {
			w.reconnect(k)
		}
	}
}

// term returns the current term's fence.
func (w *world) term() gang.Fence {
	epoch, err := strconv.ParseUint(cmp.Or(string(w.kv[gang.EpochKey]), "1"), 10, 64)
	w.must(err)
	return gang.Fence{Epoch: epoch, Index: w.fence}
}

func (j *simJob) view(id string) msg.LaneJob {
	out := msg.LaneJob{Job: id, Lane: j.order.Lane}
	if j.started {
		out.Allocation = j.alloc
		out.Node = j.order.Node
		out.Ended = j.ended
	}
	return out
}

func (n *simNode) gpus() []msg.GPUView {
	gpus := make([]msg.GPUView, len(n.uuids))
	for i, u := range n.uuids {
		gpus[i] = msg.GPUView{UUID: u, Index: i, Model: "H100-80GB", MemoryMiB: 81559, Healthy: true}
	}
	return gpus
}

// reportHost queues the reports that a node's device plugin and driver plugin send when they connect.
func (w *world) reportHost(n *simNode) {
	w.post("device "+n.id, msg.Inventory{GPUs: n.gpus()})
	w.post("driver "+n.id, msg.DriverUp{UUIDs: n.uuids, Notice: n.notice, LiveLanes: w.liveLanes(n), Uploads: n.spool.uploads, Exits: n.spool.exits})
}

func (w *world) liveLanes(n *simNode) []gang.LaneID {
	live := []gang.LaneID{} // nil would mean that the plugin does not know
	for _, k := range w.keepersInOrder() {
		if k.node == n {
			live = append(live, k.lane)
		}
	}
	return live
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%v\n%s", err, w.traceTail())
	}
}

// post queues an input for the core. Inputs from the same source are delivered in order.
func (w *world) post(source string, in msg.Input) { w.inbox[source] = append(w.inbox[source], in) }

// send steps the core with an input and applies the effects. It reports whether they ended the term.
func (w *world) send(in msg.Input) (termEnded bool) {
	w.counts[fmt.Sprintf("%T", in)]++
	if _, tick := in.(msg.Tick); !tick {
		w.trace = append(w.trace, fmt.Sprintf("%s %T%+v", w.now.Format("05.000"), in, in))
	}
	w.trackSave(in)
	return w.apply(w.core.Step(w.now, in))
}

// transition runs a transition outside the core's dispatch and applies the effects. The engine decides at the next step.
func (w *world) transition(f func()) { w.apply(w.core.step.Run(w.now, f)) }

func (w *world) apply(out msg.Effects) (termEnded bool) {
	for _, b := range out.Batches {
		w.commit(b)
		if w.term().Epoch != w.core.cfg.Fence.Epoch {
			w.restart(2) // Consul would reject this term's next write
			return
		}
	}
	for _, a := range out.Actions {
		w.perform(a)
	}
	w.checkInvariants()
	return false
}

func (w *world) commit(b gang.Batch) {
	for _, c := range b {
		if _, exists := w.kv[c.Key]; exists && c.Create {
			w.t.Fatalf("%s is created twice\n%s", c.Key, w.traceTail())
		}
		if c.Value == nil {
			delete(w.kv, c.Key)
			continue
		}
		w.kv[c.Key] = c.Value
		if strings.HasPrefix(c.Key, "gangs/") {
			r, err := gang.DecodeRecord(c.Key, c.Value)
			w.must(err)
			w.checkRecord(r)
		}
	}
}

// checkRecord checks that a terminal state never changes, and that the attempts have no gaps.
func (w *world) checkRecord(r *gang.Record) {
	if was, has := w.ended[r.ID]; has && was != r.State {
		w.t.Fatalf("gang %s went from %s to %s\n%s", r.ID, was, r.State, w.traceTail())
	}
	if r.State.Terminal() {
		w.ended[r.ID] = r.State
	}
	for i, a := range r.Attempts {
		if want := max(r.Attempts[len(r.Attempts)-1].N-len(r.Attempts)+1, 1) + i; a.N != want || a.Decided == 0 || a.Ended < a.Decided || len(a.Members) == 0 {
			w.t.Fatalf("gang %s has the inconsistent attempts %+v\n%s", r.ID, r.Attempts, w.traceTail())
		}
	}
	if r.State == gang.Succeeded && r.EndedAttempt() == nil {
		w.t.Fatalf("gang %s succeeded in attempt %d, which is missing from its attempts %+v\n%s", r.ID, r.Attempt, r.Attempts, w.traceTail())
	}
}

func appendRecent[T any](recent []T, value T) []T {
	const limit = 256
	return append(recent[max(0, len(recent)+1-limit):], value)
}

func (w *world) perform(a msg.Action) {
	w.counts[fmt.Sprintf("%T", a)]++
	w.trackSave(a)
	if _, frequent := a.(msg.Changed); !frequent {
		w.actions = appendRecent(w.actions, a)
	}
	switch a := a.(type) {
	case msg.OpenLane, msg.PurgeLane, msg.Publish, msg.FindSaved, msg.CommitLocal, msg.VerifySaved, msg.DropSaved, msg.ArchiveGang:
		key := fmt.Sprint(a)
		switch a := a.(type) {
		case msg.OpenLane:
			key = string(a.Lane)
			w.opened[a.Lane] = true
			w.checkNotQuarantined(a)
		case msg.PurgeLane:
			key = string(a.Lane)
		}
		w.calls[key] = append(w.calls[key], a)
	case msg.CheckNode:
		w.answerCheck(a)
	case msg.SubmitWarmups:
		w.submitWarmups(a)
	case msg.HoldNode:
		w.counts["hold "+a.Node]++
	case msg.ProbeTemplate:
		w.post("probe", msg.TemplateProbed{
			Name: a.Name, Version: w.version, Need: w.templateNeed, ParkBytes: w.parkBytes, NodeMemoryPercent: w.nodeMemoryPercent, Err: w.templateErr,
		})
	case msg.Answer:
		w.answers[a.Reply] = a
	case msg.Fault:
		if w.expectFaults {
			return
		}
		w.t.Fatalf("fault: %v\n%s", a.Err, w.traceTail())
	case msg.AdmitLane, msg.RefuseLane, msg.StartRun, msg.SaveRun, msg.CommitRun, msg.CompleteRun, msg.YieldRun, msg.CancelRun, msg.CloseLane:
		w.trace = append(w.trace, fmt.Sprintf("%s -> %T%+v", w.now.Format("05.000"), a, a))
		w.deliverOrder(a)
	}
}

// call performs the next pending call with the given key.
func (w *world) call(key string) {
	a := w.calls[key][0]
	w.calls[key] = w.calls[key][1:]
	if len(w.calls[key]) == 0 {
		delete(w.calls, key)
	}
	switch a := a.(type) {
	case msg.OpenLane:
		if w.jobs[a.Job] == nil && a.TemplateVersion != 0 && a.TemplateVersion < w.oldestVersion {
			w.post("call "+string(a.Lane), msg.LaneOpened{Lane: a.Lane, Err: fmt.Errorf("open lane: %w", msg.ErrTemplateVersion)})
			return
		}
		if w.jobs[a.Job] == nil {
			w.jobs[a.Job] = &simJob{order: a, alloc: fmt.Sprintf("alloc-%s-%d", a.Lane, len(w.trace))}
		}
		w.post("call "+string(a.Lane), msg.LaneOpened{Lane: a.Lane, Version: cmp.Or(a.TemplateVersion, w.version)})
	case msg.PurgeLane:
		if j := w.jobs[a.Job]; j != nil {
			delete(w.jobs, a.Job)
			if k := w.keepers[a.Lane]; k != nil && k.job == a.Job && !k.node.dead && !k.disconnected && !k.hung {
				w.stopTask(k, "purged")
			}
		}
		w.post("call "+string(a.Lane), msg.LanePurged{Lane: a.Lane})
	case msg.ArchiveGang:
		w.archive(a)
	case msg.FindSaved:
		w.findSaved(a)
	case msg.CommitLocal:
		w.commitLocal(a)
	case msg.VerifySaved:
		w.post("verify", msg.SavedVerified{Run: a.Run, Err: w.verifyErr})
	case msg.DropSaved:
		w.dropSaved(a)
	case msg.Publish:
		if err := w.findDeliveries(&a.Manifest); err != nil {
			w.post("call "+string(a.Run.Gang), msg.Published{Run: a.Run, Err: err})
			return
		}
		if was, has := w.manifest[a.Run.Gang]; has {
			if was.Attempt != a.Manifest.Attempt && !w.restored {
				w.t.Fatalf("gang %s is published by attempts %d and %d\n%s", a.Run.Gang, was.Attempt, a.Manifest.Attempt, w.traceTail())
			}
			a.Manifest = was
		}
		w.manifest[a.Run.Gang] = a.Manifest
		w.post("call "+string(a.Run.Gang), msg.Published{Run: a.Run, Manifest: a.Manifest})
	}
}

// archive stores a gang unless it is already archived.
func (w *world) archive(a msg.ArchiveGang) {
	id := a.Gang.ID
	if w.storeDown {
		w.post("archive "+string(id), msg.GangArchived{Gang: id, Err: errors.New("the store is unavailable")})
		return
	}
	if _, there := w.archived[id]; !there {
		w.archived[id] = a.Gang
	}
	w.post("archive "+string(id), msg.GangArchived{Gang: id})
}

// startJob makes Nomad start an allocation if its GPUs are free.
func (w *world) startJob(id string) {
	j := w.jobs[id]
	n := w.nodes[slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.id == j.order.Node })]
	if n.dead || n.silent {
		return
	}
	for _, k := range w.keepers {
		if slices.ContainsFunc(k.uuids, func(u string) bool { return slices.Contains(j.order.UUIDs, u) }) {
			return
		}
	}
	j.started = true
	k := &simKeeper{lane: j.order.Lane, job: id, alloc: j.alloc, node: n, uuids: j.order.UUIDs, address: "10.0.0." + n.id[5:]}
	w.keepers[k.lane] = k
	w.post("nomad", msg.LaneJobChanged{Job: j.view(id)})
	w.reconnect(k)
}

// checkInvariants checks that no GPU is used by two lanes, that all lanes of a run have the same template version,
// and that the engine's indexes are consistent.
func (w *world) checkInvariants() {
	holders := make(map[string]gang.LaneID)
	for _, k := range w.keepersInOrder() {
		if k.state == msg.KeeperNew {
			continue
		}
		for _, u := range k.uuids {
			if other, has := holders[u]; has {
				w.t.Fatalf("GPU %s is used by lanes %s and %s\n%s", u, other, k.lane, w.traceTail())
			}
			holders[u] = k.lane
		}
	}
	for _, l := range w.core.lanes.All() {
		if l.Freed() || w.awaitsGPUs(l) || l.State() == gang.LaneClosing || l.State() == gang.LaneClosed || l.State() == gang.LaneLost {
			continue
		}
		for _, u := range l.UUIDs() {
			user, has := holders[u]
			if w.expectFaults && w.core.lanes.Get(user) == nil {
				continue // its record was corrupt and no gang names it, so it will be refused and end
			}
			// A keeper may hang beyond its lease while it is disconnected. Only its node knows of it then, and starts
			// nothing else on its GPUs.
			if has && user != l.ID() {
				w.t.Fatalf("GPU %s is placed in lane %+v, and lane %+v still runs on it\n%s", u, l.Record(), w.core.lanes.Get(user), w.traceTail())
			}
		}
	}
	versions := make(map[msg.Run]uint64)
	for _, l := range w.core.lanes.All() {
		if j := w.jobs[l.Job()]; j != nil {
			from := cmp.Or(j.order.TemplateVersion, l.TemplateVersion()) // an order for the newest template version has no version number
			if from == 0 || l.Gang() == "" {
				continue // it is not opened yet, or idle
			}
			if v, other := versions[l.Run()]; other && v != from {
				w.t.Fatalf("lanes of %v are opened from versions %d and %d of the template\n%s", l.Run(), v, from, w.traceTail())
			}
			versions[l.Run()] = from
		}
	}
	if err := w.core.engine.Cluster().Check(); err != nil {
		w.t.Fatalf("%v\n%s", err, w.traceTail())
	}
}

// awaitsGPUs reports whether the core delays opening a lane until other lanes have released its GPUs.
func (w *world) awaitsGPUs(l *lanes.Lane) bool {
	return l.State() == gang.LaneOpening && !l.Paced() && !w.opened[l.ID()] &&
		slices.ContainsFunc(w.core.lanes.Holding(l.UUIDs()), func(o *lanes.Lane) bool { return o != l })
}

// advance performs one random pending event.
func (w *world) advance(nodesPerLeaf int) {
	w.now = w.now.Add(time.Duration(w.rng.IntN(20)) * time.Millisecond)
	type event struct {
		kind, key string
	}
	candidates := []event{{"tick", ""}}
	for _, s := range slices.Sorted(maps.Keys(w.inbox)) {
		candidates = append(candidates, event{"mail", s}, event{"mail", s})
	}
	for _, s := range slices.Sorted(maps.Keys(w.calls)) {
		candidates = append(candidates, event{"call", s})
	}
	for _, id := range slices.Sorted(maps.Keys(w.jobs)) {
		if !w.jobs[id].started {
			candidates = append(candidates, event{"start", id})
		}
	}
	for _, k := range w.keepersInOrder() {
		candidates = append(candidates, event{"work", string(k.lane)})
	}
	switch x := candidates[w.rng.IntN(len(candidates))]; x.kind {
	case "tick":
		w.now = w.now.Add(50 * time.Millisecond)
		if w.send(msg.Tick{}) {
			w.restart(nodesPerLeaf)
		}
	case "mail":
		in := w.inbox[x.key][0]
		w.inbox[x.key] = w.inbox[x.key][1:]
		if len(w.inbox[x.key]) == 0 {
			delete(w.inbox, x.key)
		}
		if w.send(in) {
			w.restart(nodesPerLeaf)
		}
	case "call":
		w.call(x.key)
	case "start":
		w.startJob(x.key)
	case "work":
		w.work(w.keepers[gang.LaneID(x.key)])
	}
}

// restart crashes the leader and starts a new term. nodesPerLeaf is the topology that Nomad reports to the new leader.
func (w *world) restart(nodesPerLeaf int) {
	w.trace = append(w.trace, "---- gangd crashes")
	w.startTerm(nodesPerLeaf)
}

func (w *world) traceTail() string {
	from := max(0, len(w.trace)-tailLines)
	return strings.Join(w.trace[from:], "\n")
}

// submit submits a gang and returns its ID once it is accepted.
func (w *world) submit(spec gang.Spec) gang.ID {
	w.t.Helper()
	reply := len(w.answers) + 1
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: {Version: w.version, ParkBytes: w.parkBytes}}, Reply: reply})
	a := w.answers[reply]
	w.must(a.Err)
	return a.Statuses[0].ID
}

// simSpec returns a production gang with gpus GPUs in total, and perNode in each member. If perNode is 0, gangd derives it.
func simSpec(gpus, perNode int) gang.Spec {
	return gang.Spec{Name: "sim", Template: "ddim", Tenant: "default", Tier: "production", GPUs: gpus, GPUsPerNode: perNode, InfraRetries: 50}
}

// until advances the world until done returns true, and fails the test if that takes too long. what names the awaited
// condition in the failure. nodesPerLeaf is the cluster's topology, as in newWorld.
func (w *world) until(nodesPerLeaf int, what string, done func() bool) {
	w.t.Helper()
	for range 60_000 {
		if done() {
			return
		}
		w.advance(nodesPerLeaf)
	}
	for _, g := range w.core.gangs.All() {
		if !g.State().Terminal() {
			w.trace = append(w.trace, fmt.Sprintf("gang %s is %s: %s; lanes %v", g.ID(), g.State(), g.Why(), g.Lanes()))
		}
	}
	w.t.Fatalf("timed out waiting for: %s\n%s", what, w.traceTail())
}

func (w *world) state(id gang.ID) gang.State {
	if g := w.core.gangs.Get(id); g != nil {
		return g.State()
	}
	return ""
}

func (w *world) statusOf(g *gangs.Gang, full bool) ganginfo.Status {
	return w.core.reader.Describe(g, full, w.core.engine.Explainer(w.core.step.Now()))
}
