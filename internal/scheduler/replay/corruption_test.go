package replay

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// richRecording returns a recording that begins with a busy engine and has many kinds of events.
func richRecording(t testing.TB) []byte {
	rules := rules
	rules.Levels = []string{"spine", "leaf"}
	rules.Models = []scheduler.Model{{Name: "wan", Load: 40 * time.Second, Speed: map[string]float64{"H100": 2}}}
	rules.Tenants = []scheduler.Tenant{{Name: "capped", MaxGPUs: 8}, {Name: "sure", Guaranteed: 8, Weight: 2}}
	node := func(id, leaf string) scheduler.NodeSet {
		n := testNode(id)
		n.Domains = []string{"s0", leaf}
		n.CoreMHz = 500
		return scheduler.NodeSet{Node: n}
	}
	gangOf := func(id string, seq uint64, tier string, gpus, perNode int, more func(*gang.Spec)) scheduler.Submit {
		g := testGang(id, seq, tier)
		g.Spec.GPUs = gpus
		g.Spec.GPUsPerNode = perNode
		g.Spec.Estimate = 10 * time.Minute
		if more != nil {
			more(g.Spec)
		}
		return scheduler.Submit{Gang: g}
	}
	saves := func(s *gang.Spec) {
		s.Checkpoint = &gang.Checkpoint{Every: 10 * time.Second, Cost: time.Second, Restore: 5 * time.Second}
	}
	before := []scheduler.Event{
		scheduler.Together{node("n1", "l0"), node("n2", "l0"), node("n3", "l1"), scheduler.Past{Tenant: "sure", GPUs: 1.5}},
		scheduler.Occupy{Seat: scheduler.Seat{ID: "old", Attempt: 1}, Place: gang.Member{Node: "n3", GPUs: []int{6, 7}}, Need: gang.Need{MemoryMiB: 5}},
		gangOf("wan1", 1, "low", 8, 8, func(s *gang.Spec) { saves(s); s.Model = "wan"; s.MemberNeed = gang.Need{MemoryMiB: 1 << 19} }),
		gangOf("flex", 2, "low", 8, 4, func(s *gang.Spec) {
			saves(s)
			s.Elastic = []gang.Size{{GPUs: 4, Run: 20 * time.Minute}, {GPUs: 8, Run: 10 * time.Minute}}
		}),
		gangOf("wide", 3, "low", 24, 8, func(s *gang.Spec) { s.Topology.Require = "spine" }),
		gangOf("urgent", 4, "high", 8, 8, func(s *gang.Spec) { s.Tenant = "sure" }),
		scheduler.WindowSet{Window: scheduler.Window{Name: "w", From: noon.Add(time.Hour), Until: noon.Add(2 * time.Hour), Level: "leaf", Domain: "l0"}},
		scheduler.WindowSet{Window: scheduler.Window{Name: "now", From: noon, Until: noon.Add(2 * time.Minute), Nodes: []string{"n3"}}},
	}
	e := scheduler.New(rules)
	applyEvents(e, func(scheduler.Event, time.Time, []scheduler.Decision, error) {}, 0, before...)
	var out bytes.Buffer
	writer, err := NewSyncWriter(&out, "1.2.3", rules, e.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	adopted := testGang("adopted", 9, "low")
	adopted.Spec.GPUs = 1
	adopted.Spec.GPUsPerNode = 1
	after := []scheduler.Event{
		scheduler.Adopt{Gang: adopted, Placement: gang.Placement{{Node: "n4", GPUs: []int{0}}}, Held: []int{0}, Began: noon, Ready: noon},
		node("n4", "l1"),
		scheduler.Adopt{Gang: adopted, Placement: gang.Placement{{Node: "n4", GPUs: []int{0}}}, Held: []int{0}, Began: noon, Ready: noon},
		gangOf("capped1", 5, "high", 4, 4, func(s *gang.Spec) { s.Tenant = "capped" }),
		scheduler.Began{ID: "wan1", Attempt: 1}, scheduler.Saved{ID: "flex", Attempt: 1, Done: time.Second},
		scheduler.Hold{ID: "wide", Held: true}, scheduler.Hold{ID: "wide"},
		gangOf("wider", 6, "low", 16, 8, nil), scheduler.Reorder{{ID: "wide", Seq: 6}, {ID: "wider", Seq: 3}},
		scheduler.Together{scheduler.Release{Seat: scheduler.Seat{ID: "wan1", Attempt: 1}}, scheduler.Release{Seat: scheduler.Seat{ID: "flex", Attempt: 1}}},
		scheduler.WindowGone{Name: "w"}, scheduler.Ending{ID: "adopted", Attempt: 1}, scheduler.Tick{}, scheduler.NodeGone{ID: "n1"}, scheduler.Withdraw{ID: "wider"},
		scheduler.Tick{}, scheduler.Tick{},
	}
	applyEvents(e, func(ev scheduler.Event, at time.Time, d []scheduler.Decision, refused error) {
		if err := writer.Record(ev, at, d, refused); err != nil {
			t.Fatal(err)
		}
	}, 600, after...)
	return out.Bytes()
}

// Whichever value of a recording is corrupted, the replay refuses it, accepts it, or reports a difference. It never
// panics or hangs.
func TestReplay_CorruptionNeverPanics(t *testing.T) {
	t.Run("current rules", func(t *testing.T) { corruptEachValue(t, richRecording(t)) })
	t.Run("earlier rules", func(t *testing.T) { corruptEachValue(t, []byte(relabeled(richRecording(t), 2))) })
}

func corruptEachValue(t *testing.T, recording []byte) {
	t.Parallel()
	lines := bytes.SplitAfter(bytes.TrimSpace(recording), []byte("\n"))
	replayAndExplain(t, "nothing", bytes.Join(lines, nil))
	for i, line := range lines {
		var root any
		d := json.NewDecoder(bytes.NewReader(line))
		d.UseNumber()
		if err := d.Decode(&root); err != nil {
			t.Fatal(err)
		}
		eachValue(root, fmt.Sprint("line ", i+1), func(path string, original any, set func(any)) {
			for _, corrupt := range corruptions(original) {
				set(corrupt)
				text, err := json.Marshal(root)
				if err != nil {
					t.Fatal(err)
				}
				damaged := slices.Clone(lines)
				damaged[i] = append(text, '\n')
				replayAndExplain(t, fmt.Sprintf("%s is %.80v", path, corrupt), bytes.Join(damaged, nil))
			}
			set(original)
		})
	}
}

// replayAndExplain replays as much of a recording as it can, and then explains all pending gangs.
func replayAndExplain(t *testing.T, name string, text []byte) {
	defer func() {
		if p := recover(); p != nil {
			t.Errorf("%s: the replay panicked: %v", name, p)
		}
	}()
	r, err := NewReader(bytes.NewReader(text))
	if err != nil {
		return
	}
	var e *scheduler.Engine
	e, err = r.Replay(nil)
	if err != nil {
		return
	}
	snapshot := e.Snapshot()
	reasons := e.Explainer(snapshot.Now)
	for _, w := range snapshot.Waiting {
		reasons.Explain(w.Gang.ID)
	}
}

// eachValue visits every nested JSON value, with a function that replaces it.
func eachValue(v any, path string, visit func(path string, original any, set func(any))) {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			visit(path+", "+name, v[name], func(x any) { v[name] = x })
			eachValue(v[name], path+", "+name, visit)
		}
	case []any:
		for i := range v {
			visit(fmt.Sprint(path, ", ", i), v[i], func(x any) { v[i] = x })
			eachValue(v[i], fmt.Sprint(path, ", ", i), visit)
		}
	}
}

// corruptions returns the replacements to try for a value.
func corruptions(v any) []any {
	switch v := v.(type) {
	case json.Number:
		var out []any
		for _, n := range []string{"0", "-1", "64", "1000000000", "-1000000000", "9223372036854775807", "-9223372036854775808", "1e300", "1e-300", "0.5"} {
			out = append(out, json.Number(n))
		}
		return out
	case string:
		return []any{"", "n1", "wan1", "flex", "wide", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "1677-01-01T00:00:00Z"}
	case bool:
		return []any{!v}
	case []any:
		if len(v) == 0 {
			return []any{nil, []any{nil}}
		}
		return []any{nil, v[1:], append(slices.Clone(v), v[0]), []any{nil}}
	case map[string]any:
		return []any{nil, map[string]any{}}
	}
	return nil
}
