package replay

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// recordings holds the functions that generate recordings under the current rules. Each has a file of the same name
// in testdata that was recorded under revision 1, and must never be rewritten.
var recordings = map[string]func(*testing.T) []byte{
	"everything": allEventKinds, "policy": underAPolicy, "warm": warmPools, "no-warm": noWarmPools, "sets": nodeSets, "reload": reloaded,
}

// Operators keep recordings, so every later version must read them and print their steps unchanged. This test can
// fail for two reasons:
//
//   - A file cannot be read or is written differently, because a kind or a field was renamed or
//     removed. Restore its name, or add the field to removedFields and raise Revision.
//   - No recording has a new kind or field. Add it to one of the recordings. It must be omitted if empty.
func TestRecording_RoundTrip(t *testing.T) {
	all := make(fields)
	all.addType(reflect.TypeFor[scheduler.Config]())
	for _, kinds := range []map[string]reflect.Type{events, decisions} {
		for _, kind := range kinds {
			all.addType(kind)
		}
	}
	var steps []byte
	files := map[string][]byte{"new parking": parking(t), "new late node": lateNode(t), "new moves": moves(t), "new loans": loans(t), "released revision 2": []byte(releasedRecording(t, "revision2"))}
	files["new uploads"] = uploads(t)
	files["new trial"] = trial(t)
	files["new tenant window"] = tenantWindow(t)
	for name, record := range recordings {
		files["released "+name] = []byte(releasedRecording(t, name))
		files["new "+name] = record(t)
	}
	for name, text := range files {
		all.roundTrip(t, name, text)
		if _, _, err := replayUntil(string(text), 0); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, _, err := replayUntil(relabeled(text, Revision-1), 0); err != nil {
			t.Errorf("%s, as a later release will read it: %v", name, err)
		}
		_, after, _ := bytes.Cut(text, []byte("\n"))
		steps = append(steps, after...)
	}
	for _, kinds := range []map[string]reflect.Type{events, decisions} {
		for kind := range kinds {
			if !bytes.Contains(steps, fmt.Appendf(nil, `{"%s":`, kind)) {
				t.Errorf("no file has the kind %s", kind)
			}
		}
	}
	// Fields that only the runner uses are not recorded.
	private := regexp.MustCompile(`^gang\.((Artifact|Constraint|Jobspec\w*|Overrides|RegistryAuth|Source|Submission|Volume)\.\w+|Spec\.(Inputs|Overrides|Params|Source)|Derived\.Submission)$`)
	missing := slices.DeleteFunc(all.names(false), private.MatchString)
	if recorded := all.names(true); slices.ContainsFunc(recorded, private.MatchString) {
		t.Errorf("the recorded fields include private ones: %v", recorded)
	} else if len(missing) > 0 {
		t.Errorf("no recording has the fields %v", missing)
	}
}

// removedFields matches the fields that the steps of earlier revisions have, and the current revision lacks.
var removedFields = regexp.MustCompile(`,"(losses|restart_unfenced|training)":\w+`)

// roundTrip decodes a recording, checks that encoding it again yields the same text, and marks the fields that it has.
func (f fields) roundTrip(t *testing.T, path string, text []byte) {
	t.Helper()
	r, err := NewReader(bytes.NewReader(text))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	f.markSeen(reflect.ValueOf(r.Head))
	again, err := r.Head.Encode()
	for n := 1; err == nil; n++ {
		line, rest, _ := bytes.Cut(text, []byte("\n"))
		original := append(slices.Clip(line), '\n')
		if r.Head.HasEarlierRules() {
			original = removedFields.ReplaceAll(original, nil)
			again = removedFields.ReplaceAll(again, nil)
		}
		// The head of an earlier revision has further fields that were removed, so it is not compared.
		if !bytes.Equal(again, original) && (n > 1 || !r.Head.HasEarlierRules()) {
			t.Fatalf("%s: line %d is\n%sand is written as\n%s", path, n, original, again)
		}
		text = rest
		var s Step
		s, err = r.Next()
		if err == nil {
			f.markSeen(reflect.ValueOf(s))
			again, err = s.Encode()
		}
	}
	if !errors.Is(err, io.EOF) || len(text) > 0 {
		t.Fatalf("%s: %v, and %d bytes are left", path, err, len(text))
	}
}

// fields tracks, for each type in a recording, which of its fields were seen with a non-empty value.
type fields map[reflect.Type][]bool

// addType adds the fields of a type and of all its nested types.
func (f fields) addType(t reflect.Type) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		f.addType(t.Elem())
	case reflect.Struct:
		if f[t] != nil || t == reflect.TypeFor[time.Time]() {
			return
		}
		f[t] = make([]bool, t.NumField())
		for i := range t.NumField() {
			f.addType(t.Field(i).Type)
		}
	default: // a scalar
	}
}

func (f fields) markSeen(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			f.markSeen(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			f.markSeen(v.Index(i))
		}
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			return
		}
		for i := range v.NumField() {
			if seen := f[v.Type()]; seen != nil {
				seen[i] = seen[i] || !v.Field(i).IsZero()
			}
			f.markSeen(v.Field(i))
		}
	default: // a scalar, or a map of scalars
	}
}

// names returns the fields that were seen with a value, or the fields that were not.
func (f fields) names(seenWithValue bool) []string {
	var out []string
	for t, seen := range f {
		for i, had := range seen {
			if had == seenWithValue {
				out = append(out, t.String()+"."+t.Field(i).Name)
			}
		}
	}
	slices.Sort(out)
	return out
}

// recorder applies events to an engine, and records them once startRecording was called.
type recorder struct {
	t      *testing.T
	e      *scheduler.Engine
	at     time.Time
	writer *SyncWriter
	out    bytes.Buffer
}

// apply applies events to the engine, advancing the clock by after before each one.
func (rec *recorder) apply(after time.Duration, events ...scheduler.Event) {
	rec.t.Helper()
	for _, ev := range events {
		rec.at = rec.at.Add(after)
		decisions, refused := rec.e.Apply(ev, rec.at)
		if rec.writer == nil {
			continue
		}
		if err := rec.writer.Record(ev, rec.at, decisions, refused); err != nil {
			rec.t.Fatal(err)
		}
	}
}

// startRecording begins a recording from a snapshot.
func (rec *recorder) startRecording(rules scheduler.Config, s scheduler.Snapshot) {
	rec.t.Helper()
	var err error
	rec.e, err = scheduler.Restore(rules, s)
	if err == nil {
		rec.writer, err = NewSyncWriter(&rec.out, "1.2.3", rules, s)
	}
	if err != nil {
		rec.t.Fatal(err)
	}
}

// twoGPUs returns a node with two GPUs. change, if not nil, modifies it.
func twoGPUs(id, leaf string, change func(*cluster.Spec)) scheduler.NodeSet {
	n := testNode(id)
	n.Domains = []string{"s0", leaf}
	n.GPUs = n.GPUs[:2]
	n.Capacity = cluster.Resources{CPUMHz: 8000, MemoryMiB: 1 << 20}
	n.CoreMHz = 500
	if change != nil {
		change(&n)
	}
	return scheduler.NodeSet{Node: n}
}

// newSubmit returns the Submit event of a gang for twoGPUs nodes.
func newSubmit(id string, seq uint64, tier, tenant string, gpus int, change func(*scheduler.Gang)) scheduler.Submit {
	g := testGang(id, seq, tier)
	g.Spec.Tenant = tenant
	g.Spec.GPUs = gpus
	g.Spec.GPUsPerNode = min(gpus, 2)
	g.Spec.Estimate = 10 * time.Minute
	g.Spec.Params = nil
	if change != nil {
		change(&g)
	}
	return scheduler.Submit{Gang: g}
}

// allEventKinds returns a recording with most kinds of events, which begins with a busy cluster.
func allEventKinds(t *testing.T) []byte {
	rules := scheduler.Config{
		Levels: []string{"spine", "leaf"}, HalfLife: time.Hour, PlansPerMinute: 60, ConfirmsStarts: true, FloodLimit: time.Hour,
		Tiers: []scheduler.Tier{
			{Name: "high", Priority: 2, Preempts: []string{"low"}, Grace: 10 * time.Second, TargetWait: time.Minute, ScaledProtection: true},
			{Name: "low", Priority: 1, MinShare: 0.1, Protected: time.Second, LostAfter: time.Minute, LostWriterWait: time.Hour},
		},
		Tenants: []scheduler.Tenant{{Name: "sure", Weight: 2, Guaranteed: 4}, {Name: "capped", MaxGPUs: 2}},
		Models:  []scheduler.Model{{Name: "wan", Load: 40 * time.Second, Speed: map[string]float64{"H100": 2}}},
	}
	saves := func(g *scheduler.Gang) {
		g.Spec.Checkpoint = &gang.Checkpoint{Every: 10 * time.Second, Cost: time.Second, Restore: 5 * time.Second}
	}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	poor := func(n *cluster.Spec) {
		n.GPUs = slices.Clone(n.GPUs)
		n.GPUs[1] = cluster.GPU{UUID: "ill", Index: 1, Model: "H100", MemoryMiB: 81559, Island: 1, NUMA: 1, Reason: "held by Nomad job web", Job: "web", Faults: 1}
		n.Spot = true
		n.GoneAt = noon.Add(time.Hour)
		n.Draining = true
		n.Schedulable = false
		n.State = client.NodeDraining
		n.Why = "a drain was ordered in Nomad"
		n.Foreign = cluster.Resources{CPUMHz: 100, MemoryMiB: 100}
	}
	loads := func(g *scheduler.Gang) {
		saves(g)
		g.Attempt = 2
		g.Accepted = true
		g.Done = time.Minute
		g.Spec = &gang.Spec{
			Version: 1, Name: "loads", Template: "ddim", Tenant: "capped", Tier: "low", GPUs: 2, GPUsPerNode: 2, GPU: "H100", GPUMemoryMiB: 80_000,
			Topology: gang.Topology{Require: "spine", Prefer: "leaf", Segment: 1}, Estimate: time.Hour, MaxRun: 2 * time.Hour,
			Derived:      gang.Derived{ReadyTimeout: time.Minute, MemberNeed: gang.Need{CPUMHz: 100, Cores: 1, MemoryMiB: 1 << 10}},
			InfraRetries: 3, Model: "wan", Checkpoint: g.Spec.Checkpoint, Pinned: true, Reuse: gang.ReuseTenant,
			Video: "video_1",
		}
	}
	brief := func(g *scheduler.Gang) { g.Spec.Estimate = time.Minute }
	rec.apply(time.Second,
		scheduler.Together{
			twoGPUs("n1", "l0", nil), twoGPUs("n2", "l0", nil), twoGPUs("n3", "l1", func(n *cluster.Spec) { n.Warm = []string{"wan"} }), twoGPUs("n4", "l1", nil),
			twoGPUs("n5", "l1", poor), twoGPUs("n6", "l1", nil), twoGPUs("n7", "l1", nil), scheduler.Past{Tenant: "sure", GPUs: 1.5},
		},
		scheduler.WindowSet{Window: scheduler.Window{Name: "now", From: noon, Until: noon.Add(time.Hour), Nodes: []string{"n6"}}},
		scheduler.WindowSet{Window: scheduler.Window{Name: "later", From: noon.Add(48 * time.Hour), Until: noon.Add(49 * time.Hour), Level: "leaf", Domain: "l0"}},
		scheduler.Occupy{Seat: scheduler.Seat{ID: "old", Attempt: 1}, Place: gang.Member{Node: "n4", GPUs: []int{1}}, Need: gang.Need{MemoryMiB: 5}},
		newSubmit("loads", 1, "low", "capped", 2, loads), scheduler.Saved{ID: "loads", Attempt: 2, Done: 2 * time.Minute},
		newSubmit("flex", 2, "low", "t", 4, func(g *scheduler.Gang) {
			saves(g)
			g.Spec.Elastic = []gang.Size{{GPUs: 2, Run: 20 * time.Minute}, {GPUs: 4, Run: 10 * time.Minute}}
		}),
		newSubmit("owed", 3, "high", "sure", 2, func(g *scheduler.Gang) { g.Spec.Model = "wan" }),
		newSubmit("wide", 4, "low", "t", 4, nil),
	)
	rec.apply(6*time.Minute, scheduler.Tick{})
	rec.apply(time.Second,
		newSubmit("small", 5, "low", "t", 1, brief),
		scheduler.Together{twoGPUs("n9", "l1", func(n *cluster.Spec) { n.GPUs = n.GPUs[:1] }), newSubmit("one", 6, "low", "u", 1, brief), newSubmit("two", 7, "low", "v", 1, brief)},
		newSubmit("urgent", 8, "high", "t", 2, func(g *scheduler.Gang) {
			g.Spec.Submitter = "ci"
			g.Spec.User = "first@laptop"
			g.Spec.Labels = map[string]string{"run": "7"}
		}),
		scheduler.Together{twoGPUs("n10", "l1", nil), newSubmit("long", 9, "low", "u", 1, nil)},
		newSubmit("asks", 10, "low", "sure", 2, nil), newSubmit("mighty", 15, "high", "t", 12, nil),
		newSubmit("absent", 11, "low", "t", 2, func(g *scheduler.Gang) {
			g.Accepted = true
			g.Spec.Topology.Require = "pod"
			g.Spec.IdleTimeout = time.Hour
			g.Spec.MembersPerNode = 2
			g.Spec.EndWithMemberZero = true
			g.Spec.NoProgramRetry = true
			g.Spec.LoadTogether = true
		}),
		newSubmit("rests", 12, "low", "t", 2, func(g *scheduler.Gang) {
			g.NotBefore = noon.Add(time.Hour)
			g.Avoid = []string{"n1"}
			g.Only = 2
		}),
		newSubmit("held", 13, "low", "t", 2, func(g *scheduler.Gang) {
			g.Held = true
			g.Disfavor = []string{"n1"}
			g.Spec.LostAfter = time.Minute
			g.Spec.Nodes = []string{"n1"}
			g.Spec.Checks = []string{"GPU-1"}
		}),
	)
	rec.startRecording(rules, rec.e.Snapshot())
	adopt := scheduler.Adopt{
		Gang: newSubmit("adopted", 14, "low", "t", 1, nil).Gang, Placement: gang.Placement{{Node: "n8", GPUs: []int{0}, Lane: "lane"}}, Held: []int{0},
		Began: noon, Ready: noon, Owed: true, Ending: true,
	}
	rec.apply(time.Second,
		scheduler.Withdraw{ID: "urgent"}, newSubmit("longer", 16, "low", "x", 1, nil),
		scheduler.Together{scheduler.Release{Seat: scheduler.Seat{ID: "owed", Attempt: 1}}, newSubmit("owed", 3, "high", "sure", 2, func(g *scheduler.Gang) {
			g.Attempt = 2
			g.Done = time.Minute
			g.Accepted = true
			g.Spec.Model = "wan"
		})},
		twoGPUs("n1", "l0", func(n *cluster.Spec) {
			n.Draining = true
			n.Schedulable = false
		}),
		scheduler.Began{ID: "flex", Attempt: 1}, scheduler.Saved{ID: "flex", Attempt: 1, Done: time.Second}, scheduler.Ending{ID: "flex", Attempt: 1},
		scheduler.Together{twoGPUs("n8", "l1", nil), adopt}, scheduler.NodeGone{ID: "n5"},
		scheduler.Hold{ID: "wide", Held: true}, scheduler.Reorder{{ID: "wide", Seq: 11}, {ID: "absent", Seq: 4}}, scheduler.WindowGone{Name: "later"},
		scheduler.WindowSet{Window: scheduler.Window{Name: "w", From: noon.Add(48 * time.Hour), Until: noon.Add(49 * time.Hour), Nodes: []string{"n1"}}},
		scheduler.Past{Tenant: "u", GPUs: 1.0 / 3},
		scheduler.Occupy{Seat: scheduler.Seat{ID: "old", Attempt: 1, Member: 1}, Place: gang.Member{Node: "n6", GPUs: []int{1}}, Need: gang.Need{MemoryMiB: 5}},
		scheduler.Warm{Place: gang.Member{Node: "n6", GPUs: []int{0}}, Model: "wan"},
		scheduler.Withdraw{ID: "nobody"}, scheduler.Tick{},
	)
	return rec.out.Bytes()
}

// tenantWindow returns a recording that begins before a window, in which an admitted gang stops another tenant's.
func tenantWindow(t *testing.T) []byte {
	rules := rules
	rules.Levels = []string{"spine", "leaf"}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	window := scheduler.Window{Name: "paper", From: noon.Add(time.Minute), Until: noon.Add(time.Hour), Tenants: []string{"lab"}}
	rec.apply(time.Second, twoGPUs("n1", "l0", nil), newSubmit("old", 1, "high", "t", 2, nil), scheduler.WindowSet{Window: window}, newSubmit("admitted", 2, "low", "lab", 2, nil))
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Minute, scheduler.Tick{}, scheduler.Release{Seat: scheduler.Seat{ID: "old", Attempt: 1}})
	return rec.out.Bytes()
}

// underAPolicy returns a recording of an engine whose Policy disables some rules.
func underAPolicy(t *testing.T) []byte {
	rules := rules
	rules.Levels = []string{"spine", "leaf"}
	rules.Opening = time.Second
	rules.Policy = scheduler.Policy{
		Arrival: true, Head: true, NoReservations: true, NoBackfill: true, NoTopology: true, NoCheckpoints: true, NoPreemption: true,
	}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Second, twoGPUs("n1", "l0", nil), newSubmit("g", 1, "low", "t", 1, nil))
	return rec.out.Bytes()
}

// reloaded returns a recording that begins with a gang that waits for its tenant's quota. The quota is then lifted.
func reloaded(t *testing.T) []byte {
	capped := rules
	capped.Levels = []string{"spine", "leaf"}
	capped.Tenants = []scheduler.Tenant{{Name: "t", MaxGPUs: 2}}
	rec := &recorder{t: t, e: scheduler.New(capped), at: noon}
	rec.apply(time.Second, twoGPUs("n1", "l0", nil), twoGPUs("n2", "l0", nil), newSubmit("g", 1, "low", "t", 2, nil), newSubmit("h", 2, "low", "t", 2, nil))
	rec.startRecording(capped, rec.e.Snapshot())
	grouped := scheduler.Config{
		Require: "spine", Tiers: rules.Tiers, Tenants: []scheduler.Tenant{{Name: "t", Organization: "o"}},
		Organizations: []scheduler.Organization{{Name: "o", Weight: 2, Guaranteed: 2, MaxGPUs: 4}},
	}
	rec.apply(time.Second, scheduler.Reconfigure{Rules: grouped}, scheduler.Progress{ID: "g", Attempt: 1, Remaining: time.Minute})
	return rec.out.Bytes()
}

func warmPools(t *testing.T) []byte   { return withModels(t, scheduler.Policy{}) }
func noWarmPools(t *testing.T) []byte { return withModels(t, scheduler.Policy{NoWarmPools: true}) }

// withModels returns a recording that begins while one gang loads its model and another waits for that lane.
func withModels(t *testing.T, policy scheduler.Policy) []byte {
	rules := rules
	rules.Levels = []string{"spine", "leaf"}
	rules.Models = []scheduler.Model{{Name: "wan", MinWarm: 1}}
	rules.Policy = policy
	wan := func(g *scheduler.Gang) {
		g.Spec.Model = "wan"
		g.Spec.RunAs = "acme"
		g.Spec.DefaultMaxRun = true
		g.Spec.LearnedEstimate = true
		g.Spec.Timeouts = gang.HangTimeouts{Start: time.Hour, Step: time.Minute, Finish: time.Hour}
		retain := time.Hour
		g.Spec.Checkpoint = &gang.Checkpoint{StallTimeout: time.Minute, Retain: &retain, ResumeFrom: "earlier-00000000"}
		g.Spec.Checkpoint.CheckpointOptions = gang.CheckpointOptions{Signal: "SIGUSR2", StopSignal: "none", Settle: time.Second, Layout: "merged", Keep: "newest", Marker: "done"}
	}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.apply(10*time.Second, twoGPUs("n1", "l0", nil), scheduler.ModelLoad{Model: "wan", Load: time.Minute},
		newSubmit("g", 1, "low", "t", 2, wan), newSubmit("h", 2, "low", "t", 2, wan))
	if !policy.NoWarmPools {
		rec.apply(time.Second, twoGPUs("n2", "l0", nil), newSubmit("w", 3, "low", "t", 2, func(g *scheduler.Gang) {
			g.Spec.Model = "wan"
			g.Spec.Warmup = true
			g.Spec.DeadlineMillis = 1
			g.Spec.Array = "0-1"
			g.Spec.After = []gang.Dependency{{Gang: "a", AnyOutcome: true, Input: "image", Thumbnail: true}}
		}),
			scheduler.Together{scheduler.Hold{ID: "w", Held: true}, scheduler.Release{Seat: scheduler.Seat{ID: "h", Attempt: 1}}},
			newSubmit("i", 4, "low", "t", 4, func(g *scheduler.Gang) {
				g.Spec.Model = "wan"
				g.Spec.GPUsPerNode = 2
			}))
	}
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Minute, scheduler.ModelLoad{Model: "wan", Load: 50 * time.Second}, scheduler.Release{Seat: scheduler.Seat{ID: "g", Attempt: 1}})
	return rec.out.Bytes()
}

// nodeSets returns a recording that begins while one gang that is restricted to a node set runs, and another waits.
func nodeSets(t *testing.T) []byte {
	rules := rules
	rules.Levels = []string{"spine", "leaf"}
	restricted := func(g *scheduler.Gang) {
		g.Within = []string{"s"}
		g.Spec.Pins = gang.Pins{{Kind: gang.PinImage, Name: "torch", Digest: "0123456789abcdef", Bytes: 1, Layered: true, Unpacked: 3}}
		g.Spec.SubordinateIDs = gang.FirstSubordinateID + gang.SubordinateIDs
		g.Spec.ImageWarning = "stale"
		g.Spec.Profile = "0123"
	}
	set := scheduler.DefineSet{Name: "s", Nodes: []string{"n2"}, Invert: true, Grows: true, Reason: "nodes that have the image"}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.apply(time.Second, twoGPUs("n1", "l0", nil), twoGPUs("n2", "l0", nil), set,
		newSubmit("g", 1, "low", "t", 2, restricted), newSubmit("h", 2, "low", "t", 2, restricted))
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Second, set, scheduler.Restrict{ID: "h", Within: []string{"s", "other"}},
		scheduler.UpdateSet{Name: "s", Add: []string{"n1"}, Remove: []string{"n2"}}, scheduler.DeleteSet{Name: "s"})
	return rec.out.Bytes()
}

func reclaiming(rules scheduler.Config) scheduler.Config {
	rules.Reclaim = scheduler.ReclaimCheckpointed
	rules.Consolidate = true
	return rules
}

// moves returns a recording that begins while one gang is moved to free a node for another.
func moves(t *testing.T) []byte {
	rules := reclaiming(rules)
	rules.Levels = []string{"spine", "leaf"}
	rules.MinRun = time.Minute
	rules.Tiers = []scheduler.Tier{{Name: "low", ScaledGrace: true}}
	saves := func(g *scheduler.Gang) {
		g.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
		g.Spec.Estimate = 24 * time.Hour
	}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.apply(time.Minute, twoGPUs("n1", "l0", nil), twoGPUs("n2", "l0", nil),
		newSubmit("g", 1, "low", "t", 1, saves), newSubmit("filler", 2, "low", "t", 1, nil), newSubmit("h", 3, "low", "t", 1, saves),
		scheduler.Release{Seat: scheduler.Seat{ID: "filler", Attempt: 1}}, scheduler.Saved{ID: "g", Attempt: 1, Done: time.Minute},
		newSubmit("wide", 4, "low", "u", 2, func(g *scheduler.Gang) { g.Lost = time.Hour }))
	if reason, _, _ := rec.e.Explainer(rec.at).Reason("wide"); !strings.HasSuffix(reason.String(), "; moving g") {
		t.Errorf("the reason does not name the move: %s", reason)
	}
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Second, scheduler.Saved{ID: "g", Attempt: 1, Done: 5 * time.Minute, Cost: time.Second}, scheduler.Together{
		scheduler.Release{Seat: scheduler.Seat{ID: "g", Attempt: 1}},
		newSubmit("g", 1, "low", "t", 1, func(g *scheduler.Gang) {
			saves(g)
			g.Attempt = 2
			g.Done = 5 * time.Minute
		}),
	})
	rec.apply(time.Second, scheduler.Unsaved{ID: "h", Attempt: 1})
	if !bytes.Contains(rec.out.Bytes(), []byte(`"cause":"moved"`)) {
		t.Error("no gang was moved")
	}
	return rec.out.Bytes()
}

// trial returns a recording in which a gang backfills on a learned estimate, and outlasts its trial run.
func trial(t *testing.T) []byte {
	rules := reclaiming(rules)
	rules.Levels = []string{"spine", "leaf"}
	rules.Tiers = []scheduler.Tier{{Name: "low"}}
	long := func(g *scheduler.Gang) { g.Spec.Estimate = 24 * time.Hour }
	learned := func(g *scheduler.Gang) {
		g.Spec.Estimate = time.Minute
		g.Spec.LearnedEstimate = true
	}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.apply(time.Second, twoGPUs("n1", "l0", nil),
		newSubmit("g", 1, "low", "t", 1, long), newSubmit("wide", 2, "low", "t", 2, long), newSubmit("h", 3, "low", "t", 1, learned))
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(scheduler.TrialRun, scheduler.Tick{})
	return rec.out.Bytes()
}

// uploads returns a recording in which a gang waits for its checkpoint upload, and then resumes on its previous node.
func uploads(t *testing.T) []byte {
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	uploading := func(g *scheduler.Gang) {
		g.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
		g.Done = time.Second
		g.Home = []string{"n1"}
		g.Upload = scheduler.UploadAwaited
		g.UploadTime = time.Minute
		g.Spec.Suspect = &gang.SuspectNode{Node: "n2", Refuse: true}
		g.Spec.LoadCheck = true
		g.Spec.QueueOrder = g.Seq
	}
	rec.apply(time.Second, twoGPUs("n1", "l0", nil), newSubmit("g", 1, "low", "t", 2, uploading))
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Second,
		newSubmit("h", 2, "low", "t", 2, uploading),
		scheduler.CheckpointSet{ID: "g", Home: []string{"n1"}, Upload: scheduler.UploadAtHome, Done: time.Second},
		scheduler.Saved{ID: "g", Attempt: 1, Done: time.Second, Upload: time.Minute})
	return rec.out.Bytes()
}

// loans returns a recording that begins with a gang that has backfilled on reserved GPUs. The gang is then stopped
// for their owner.
func loans(t *testing.T) []byte {
	rules := reclaiming(rules)
	rules.Levels = []string{"spine", "leaf"}
	rules.Tiers = []scheduler.Tier{{Name: "low"}}
	lasts := func(d time.Duration) func(*scheduler.Gang) {
		return func(g *scheduler.Gang) { g.Spec.Estimate = d }
	}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.apply(time.Second, twoGPUs("n1", "l0", nil),
		newSubmit("first", 1, "low", "t", 1, lasts(time.Hour)),
		newSubmit("wide", 2, "low", "t", 2, nil),
		newSubmit("backfill", 3, "low", "t", 1, lasts(time.Minute)))
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(time.Hour, scheduler.Release{Seat: scheduler.Seat{ID: "first", Attempt: 1}})
	if !bytes.Contains(rec.out.Bytes(), []byte(`"on_loan":true`)) {
		t.Error("the recording has no stop of a gang on loan")
	}
	return rec.out.Bytes()
}

// lateNode returns a recording in which a gang waits for a node that has not connected to the new leader yet, and
// then starts there.
func lateNode(t *testing.T) []byte {
	rules := reclaiming(rules)
	rules.Levels = []string{"spine", "leaf"}
	rules.Tiers = []scheduler.Tier{{Name: "low"}}
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.startRecording(rules, rec.e.Snapshot())
	late := func(n *cluster.Spec) {
		n.Late = true
		n.Schedulable = false
	}
	rec.apply(time.Second, twoGPUs("n1", "l0", late), newSubmit("first", 1, "low", "t", 1, nil), twoGPUs("n1", "l0", nil))
	return rec.out.Bytes()
}
