package check

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// fakeFleet simulates the check program on nodes n0, n1, ... with two GPUs each.
type fakeFleet struct {
	device string
	// speeds scales the speed of a GPU ("n1/0"), a node's all-reduce ("n1"), a node's network ("n1 net"), or the path
	// between two nodes ("n1 n2"). A speed of 0 makes the test fail.
	speeds map[string]float64
	// firstSpeeds is like speeds, but applies only to the first measurement.
	firstSpeeds map[string]float64
	busyNode    string
}

func (f fakeFleet) speed(keys ...string) float64 {
	speed := 1.0
	for _, key := range keys {
		if s, ok := f.speeds[key]; ok {
			speed = min(speed, s)
		}
		if s, ok := f.firstSpeeds[key]; ok {
			speed = min(speed, s)
			delete(f.firstSpeeds, key)
		}
	}
	return speed
}

func (f fakeFleet) run(t Test) Outcome {
	if slices.Contains(t.Nodes, f.busyNode) {
		return Outcome{Failure: &Failure{TestNotRun, "busy"}}
	}
	a := t.Nodes[0]
	r := result{Device: f.device}
	speed := 1.0
	switch t.Kind {
	case NodeTest:
		for i := range t.GPUsPerNode {
			g := GPU{UUID: fmt.Sprintf("%s/%d", a, i)}
			g.TFLOPS = 700 * f.speed(g.UUID)
			if g.TFLOPS == 0 {
				g.Failure = &Failure{"compute", "wrong"}
			}
			r.GPUs = append(r.GPUs, g)
		}
		speed = f.speed(a)
	case PairTest:
		b := t.Nodes[1]
		speed = f.speed(a+" net", b+" net", a+" "+b, b+" "+a)
		if speed == 0 {
			return Outcome{Gang: "g", Failure: GangFailure("g", "rank 1: check_connect: timed out")}
		}
	}
	r.AllReduce = &AllReduce{Ranks: len(t.Nodes) * t.GPUsPerNode, Seconds: 0.01 / speed, GBPerSecond: 400 * speed}
	data, _ := json.Marshal(r)
	return Outcome{Gang: "g", Result: data}
}

func newNodes(count int) (nodes []*Node) {
	for i := range count {
		name := fmt.Sprint("n", i)
		nodes = append(nodes, &Node{Name: name, Model: "H100", GPUs: []GPU{{Index: 0, UUID: name + "/0"}, {Index: 1, UUID: name + "/1"}}})
	}
	return nodes
}

func (f fakeFleet) check(t rapid.TB, nodes []*Node) Report {
	p := NewPlan(nodes, nil)
	for round, tests := 0, p.Next(); len(tests) > 0; round, tests = round+1, p.Next() {
		used := make(map[string]bool)
		for _, test := range tests {
			for _, name := range test.Nodes {
				if used[name] || round > 100 {
					t.Fatalf("round %d uses a node twice, or the plan does not end: %v", round, tests)
				}
				used[name] = true
			}
			p.Record(test, f.run(test))
		}
	}
	return p.Report()
}

func summarizeFindings(r Report) string {
	var lines []string
	for _, f := range r.Findings {
		lines = append(lines, strings.Join(slices.Concat([]string{f.Test}, f.Nodes, f.GPUs), " "))
	}
	return strings.Join(lines, "; ")
}

func TestPlan_NamesCulprits(t *testing.T) {
	type speeds = map[string]float64
	for name, c := range map[string]struct {
		nodes          int
		fleet          fakeFleet
		want, mentions string
	}{
		"healthy":                   {5, fakeFleet{speeds: speeds{"n1/0": 0.85, "n2": 0.8, "n3 net": 0.75}}, "", ""},
		"one node":                  {1, fakeFleet{}, "", "network of n0 was not checked"},
		"two nodes":                 {2, fakeFleet{}, "", "No pair is comparable"},
		"wrong GPU":                 {4, fakeFleet{speeds: speeds{"n2/1": 0}}, "compute n2 n2/1", "quarantine -start n2/1"},
		"slow GPU":                  {1, fakeFleet{speeds: speeds{"n0/1": 0.7}}, "slow_gpu n0 n0/1", "490 TFLOPS, where others reach 700"},
		"slow node of two":          {2, fakeFleet{speeds: speeds{"n0/0": 0.5, "n0/1": 0.5}}, "slow_gpu n0 n0/0 n0/1", "every GPU"},
		"slow NVLink":               {2, fakeFleet{speeds: speeds{"n1": 0.5}}, "slow_all_reduce n1", ""},
		"slow network of three":     {3, fakeFleet{speeds: speeds{"n0 net": 0.5}}, "slow_network n0", ""},
		"first node cut off":        {4, fakeFleet{speeds: speeds{"n0 net": 0}}, "connect n0", "cannot reach n1 or n3"},
		"one of two cut off":        {2, fakeFleet{speeds: speeds{"n1 net": 0}}, "connect n0 n1", "third node"},
		"every other node cut off":  {4, fakeFleet{speeds: speeds{"n0 net": 0, "n2 net": 0}}, "connect n0 n2", ""},
		"all cut off":               {3, fakeFleet{speeds: speeds{"n0 net": 0, "n1 net": 0, "n2 net": 0}}, "connect n0 n1 n2", "share the cause"},
		"one broken path":           {4, fakeFleet{speeds: speeds{"n1 n2": 0}}, "connect n1 n2", "path between"},
		"transient":                 {4, fakeFleet{firstSpeeds: speeds{"n0/0": 0.1, "n1": 0.1, "n2 net": 0.1, "n0 n1": 0}}, "", ""},
		"wrong only once":           {2, fakeFleet{firstSpeeds: speeds{"n0/0": 0}}, "compute n0 n0/0", ""},
		"busy node":                 {3, fakeFleet{busyNode: "n1"}, "not_run n1", "not checked: busy"},
		"starved CPU":               {4, fakeFleet{device: "cpu", speeds: speeds{"n0/0": 0.3, "n1": 0.01, "n2 net": 0.01}}, "", "simulated"},
		"slow network with the CPU": {4, fakeFleet{device: "cpu", speeds: speeds{"n2 net": 0.002}}, "slow_network n2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := c.fleet.check(t, newNodes(c.nodes))
			if text := fmt.Sprint(r.Findings, r.Notes); summarizeFindings(r) != c.want || r.Passed != (c.want == "") || !strings.Contains(text, c.mentions) {
				t.Errorf("got %q, want %q with %q\n%s", summarizeFindings(r), c.want, c.mentions, text)
			}
		})
	}
}

func TestPlan_BlamesExactlyTheBadNodes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := newNodes(rapid.IntRange(3, 24).Draw(t, "nodes"))
		bad := rapid.SliceOfNDistinct(rapid.IntRange(0, len(nodes)-1), 0, (len(nodes)-1)/2, rapid.ID).Draw(t, "bad")
		f := fakeFleet{speeds: make(map[string]float64)}
		for _, i := range bad {
			f.speeds[nodes[i].Name+" net"] = 0
		}
		r := f.check(t, nodes)
		for i, n := range r.Nodes {
			if want := map[bool]Status{false: OK, true: Failed}[slices.Contains(bad, i)]; n.Network != want {
				t.Fatalf("the network of %s is %q, want %q; findings: %s", n.Name, n.Network, want, summarizeFindings(r))
			}
		}
		if len(r.Pairs) > 2*len(nodes) {
			t.Fatalf("the plan tested %d pairs for %d nodes, want at most two per node", len(r.Pairs), len(nodes))
		}
	})
}

func TestPlan_KeepsModelsAndFabricsApart(t *testing.T) {
	nodes := newNodes(6)
	nodes[2].Model = "A100"
	nodes[3].Model = "A100"
	nodes[4].Fabric = "west"
	nodes[5].Fabric = "west"
	nodes[0].GPUs = nodes[0].GPUs[:1]
	r := fakeFleet{speeds: map[string]float64{"n2/0": 0.3, "n2/1": 0.3, "n3/0": 0.3, "n3/1": 0.3, "n4 net": 0.2}}.check(t, nodes)
	var pairs []string
	for _, p := range r.Pairs {
		pairs = append(pairs, fmt.Sprint(p.Nodes, p.Ranks))
	}
	if got := strings.Join(pairs, ", "); got != "[n0 n1] 2, [n2 n3] 4, [n4 n5] 4" || !r.Passed {
		t.Errorf("got pairs %s and findings %q, want pairs within each model and fabric, and no findings", got, summarizeFindings(r))
	}
}

func TestPlan_IncompleteResultFails(t *testing.T) {
	for _, data := range []string{
		"", "null", "{}", "\xff", `{"gpus":[{"uuid":"n0/0"},{"uuid":"n0/1"}]}`,
		`{"gpus":[{"uuid":"n0/0","tflops":1},{"uuid":"n0/0","tflops":1}]}`,
		`{"gpus":[{"uuid":"n0/0","tflops":1},{"uuid":"other","tflops":1}]}`,
	} {
		p := NewPlan(newNodes(1), nil)
		p.Record(p.Next()[0], Outcome{Gang: "g", Result: []byte(data)})
		if got := summarizeFindings(p.Report()); got != "template n0" || len(p.Next()) > 0 {
			t.Errorf("result %q: the findings are %q, want a template finding for n0 and no further test", data, got)
		}
	}
}

func TestRequired_IsValid(t *testing.T) {
	spec := Required(Template, 3)
	spec.Tenant = "default"
	spec.Tier = "background"
	if err := spec.Validate(); err != nil || spec.Members() != 1 || spec.InfraRetries != 0 || spec.MaxRun == 0 {
		t.Errorf("the spec is %+v with error %v, want a valid gang with one member, no retries and a max_run", spec, err)
	}
}
