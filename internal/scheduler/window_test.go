package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Window schedules maintenance for a few nodes, a domain or the whole cluster.
func (p *fuzzer) Window(t *rapid.T) {
	from := p.now.Add(time.Duration(rapid.IntRange(-60, 900).Draw(t, "from")) * time.Second)
	w := Window{Name: fmt.Sprint("w", rapid.IntRange(0, 3).Draw(t, "window")), From: from, Until: from.Add(time.Duration(rapid.IntRange(100, 900).Draw(t, "long")) * time.Second)}
	switch what := rapid.IntRange(0, 4).Draw(t, "of"); {
	case what < 3:
		for range what + 1 {
			w.Nodes = append(w.Nodes, fmt.Sprint("n", rapid.IntRange(0, 9).Draw(t, "node")))
		}
	case what == 3 && len(p.cfg.Levels) > 0:
		w.Level = rapid.SampledFrom(p.cfg.Levels).Draw(t, "level")
		w.Domain = fmt.Sprint("d", rapid.IntRange(0, 1).Draw(t, "domain"))
	}
	must(t, p.apply(t, WindowSet{w}))
}

// WindowGone cancels a window.
func (p *fuzzer) WindowGone(t *rapid.T) {
	if len(p.windows) == 0 {
		t.Skip("there is no window")
	}
	names := make([]string, len(p.windows))
	for i, w := range p.windows {
		names[i] = w.Name
	}
	_ = p.apply(t, WindowGone{rapid.SampledFrom(names).Draw(t, "window")}) // it may have ended
}

// trackWindows updates the fuzzer's list of windows.
func (p *fuzzer) trackWindows(ev Event) {
	name := ""
	switch ev := ev.(type) {
	case WindowSet:
		name = ev.Window.Name
	case WindowGone:
		name = ev.Name
	}
	p.windows = slices.DeleteFunc(p.windows, func(w Window) bool { return w.Name == name || !w.Until.After(p.now) })
	if set, is := ev.(WindowSet); is {
		p.windows = append(p.windows, set.Window)
	}
}

func (p *fuzzer) covers(w Window, node string) bool {
	if w.Level != "" {
		return p.nodes[node].Domains[slices.Index(p.cfg.Levels, w.Level)] == w.Domain
	}
	return len(w.Nodes) == 0 || slices.Contains(w.Nodes, node)
}

// checkNoOverlap checks that a gang does not start where its estimate would overlap a window.
func (p *fuzzer) checkNoOverlap(t *rapid.T, d Start) {
	end := p.e.state.Runs.ByID[d.ID].End
	for _, m := range d.Placement {
		for _, w := range p.windows {
			if p.covers(w, m.Node) && w.From.Before(end) {
				t.Fatalf("%s starts on %s at %s, and should end at %s; window %+v\n%s", d.ID, m.Node, p.now, end, w, p.history())
			}
		}
	}
}

// checkWindows checks that nodes in a window are unschedulable, and that no reservation overlaps a window.
func (p *fuzzer) checkWindows(t *rapid.T) {
	for _, n := range p.e.state.Cluster.Nodes() {
		shut := slices.ContainsFunc(p.windows, func(w Window) bool { return !w.From.After(p.now) && p.covers(w, n.ID) })
		if want := p.nodes[n.ID].Schedulable && !shut; n.Schedulable != want {
			t.Fatalf("%s is within a window: %t; it takes members: %t\n%s", n.ID, shut, n.Schedulable, p.history())
		}
	}
	for _, c := range p.e.state.Calendar.All() {
		if w := p.e.state.Queue.Holder(c); w == nil || w.Plan != nil {
			continue
		}
		for _, h := range c.Holds {
			for _, w := range p.windows {
				from := max(c.Start, p.now.UnixNano())
				until := c.Until
				if p.covers(w, h.Timeline.Node.ID) && w.From.UnixNano() < until && w.Until.UnixNano() > from {
					t.Fatalf("%s holds a start on %s from %s to %s, within window %+v\n%s", c.Owner, h.Timeline.Node.ID, time.Unix(0, from), time.Unix(0, until), w, p.history())
				}
			}
		}
	}
}

// windowHarness returns a harness with the given number of 8-GPU nodes.
func windowHarness(t *testing.T, nodes int) *harness {
	specs := make([]cluster.Spec, nodes)
	for i := range specs {
		specs[i] = benchNode(fmt.Sprint("n-", i), fmt.Sprint("l", i/2))
	}
	return newHarness(t, specs...)
}

func wholeNodeGang(id string, estimate time.Duration) Gang {
	return gangNeeding(id, "high", 8, gang.Need{}, estimate)
}

// Before a window, a node runs the gangs that will end in time. A longer gang goes elsewhere, or waits until the
// window is over with a reason that names it.
func TestWindow_OnlyShortGangsStartBeforeIt(t *testing.T) {
	b := windowHarness(t, 2)
	b.apply(WindowSet{Window{Name: "night", From: b.now.Add(time.Hour), Until: b.now.Add(3 * time.Hour), Nodes: []string{"n-0"}}})
	b.submit(wholeNodeGang("short", 59*time.Minute))
	if _, placed := b.start("short"); placed == nil || placed[0].Node != "n-0" {
		t.Errorf("the short one is on %v", placed)
	}
	b.apply(Release{Seat{ID: "short", Attempt: 1}})
	b.submit(wholeNodeGang("long", 61*time.Minute))
	if _, placed := b.start("long"); placed == nil || placed[0].Node != "n-1" {
		t.Errorf("the long one is on %v", placed)
	}
	b.submit(wholeNodeGang("longer", 2*time.Hour))
	if at, placed := b.start("longer"); placed != nil || !at.Equal(b.now.Add(61*time.Minute)) {
		t.Errorf("the longer one is on %v, should start at %s", placed, at)
	}
	b.submit(wholeNodeGang("longest", 90*time.Minute))
	if at, placed := b.start("longest"); placed != nil || !at.Equal(b.now.Add(3*time.Hour)) {
		t.Errorf("the longest one is on %v, should start at %s", placed, at)
	}
	code, reason, _, _ := b.e.Explainer(b.now).Explain("longest")
	const want = "it would overlap maintenance window night, which begins in 1h0m0s (estimated run time 1h30m0s); expected to start in 3h0m0s"
	if code != client.WaitMaintenance || reason != want {
		t.Errorf("%s: %s", code, reason)
	}
	// Cancel the window.
	b.apply(WindowGone{"night"})
	if _, placed := b.start("longer"); placed == nil || placed[0].Node != "n-0" {
		t.Errorf("then the longer one is on %v", placed)
	}
}

// A cluster-wide window does not keep a wide gang from starting before it.
func TestWindow_WideGangStartsBeforeAClusterWideOne(t *testing.T) {
	b := windowHarness(t, 4)
	b.apply(WindowSet{Window{Name: "power", From: b.now.Add(2 * time.Hour), Until: b.now.Add(8 * time.Hour)}})
	for i := range 4 {
		b.submit(wholeNodeGang(fmt.Sprint("now-", i), time.Duration(10+10*i)*time.Minute))
	}
	wide := func(id string, estimate time.Duration) Gang {
		g := wholeNodeGang(id, estimate)
		g.Spec.GPUs = 32
		return g
	}
	b.submit(wide("fits", 80*time.Minute))
	b.submit(wide("later", 80*time.Minute))
	if at, _ := b.start("fits"); !at.Equal(b.now.Add(40 * time.Minute)) {
		t.Errorf("the first should start at %s", at)
	}
	if at, _ := b.start("later"); !at.Equal(b.now.Add(8 * time.Hour)) {
		t.Errorf("the second should start at %s", at)
	}
}

// During a window nothing starts on its nodes, and gangs that can save are stopped. The engine sets timers for the
// window's start and end.
func TestWindow_DrainsAndBlocksItsNodes(t *testing.T) {
	b := windowHarness(t, 1)
	saves := wholeNodeGang("saves", 10*time.Hour)
	saves.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
	b.submit(saves)
	began := b.now
	b.apply(WindowSet{Window{Name: "w", From: b.now.Add(time.Hour), Until: b.now.Add(2 * time.Hour), Level: "leaf", Domain: "l0"}})
	if at, ok := b.e.Next(); !ok || !at.Equal(began.Add(time.Hour)) {
		t.Errorf("it wants to be asked at %s", at)
	}
	b.now = began.Add(time.Hour)
	b.out = nil
	b.apply(Tick{})
	if stop, is := b.out[0].(Stop); !is || stop.Cause != Maintained || stop.Mode != Graceful {
		t.Errorf("when it begins: %+v", b.out)
	}
	n := b.e.state.Cluster.Node("n-0")
	if n.State != client.NodeMaintenance || !strings.Contains(n.Why, "maintenance window w, until") {
		t.Errorf("the node is %s: %s", n.State, n.Why)
	}
	again := benchNode("n-0", "l0") // the node reports again during the window
	again.GPUs[0].Healthy = false
	b.apply(Together{Release{Seat{ID: "saves", Attempt: 1}}, NodeSet{again}})
	b.submit(wholeNodeGang("other", time.Minute))
	four := wholeNodeGang("four", time.Minute)
	four.Spec.GPUs = 4
	four.Spec.GPUsPerNode = 4
	b.submit(four)
	if _, placed := b.start("four"); placed != nil {
		t.Errorf("within it one starts on %v", placed)
	}
	b.now = began.Add(2 * time.Hour)
	b.apply(Tick{})
	if _, placed := b.start("four"); placed == nil || !slices.Equal(placed[0].GPUs, []int{4, 5, 6, 7}) {
		t.Errorf("after it, one is on %v", placed)
	}
	if len(b.e.state.Windows.Planned) > 0 || len(b.e.state.Windows.Closed) > 0 || b.e.state.Cluster.Node("n-0").State != "" {
		t.Errorf("left are %v, %v", b.e.state.Windows.Planned, b.e.state.Windows.Closed)
	}
}

func TestWindow_InvalidOnesAreRefused(t *testing.T) {
	b := windowHarness(t, 1)
	hour := func(n int) time.Time { return b.now.Add(time.Duration(n) * time.Hour) }
	for name, w := range map[string]Window{
		"it begins at its end": {Name: "w", From: hour(1), Until: hour(1)},
		"it is over":           {Name: "w", From: hour(-2), Until: hour(-1)},
		"no such level":        {Name: "w", From: hour(1), Until: hour(2), Level: "rack", Domain: "r"},
	} {
		if _, err := b.e.Apply(WindowSet{w}, b.now); err == nil || !strings.Contains(err.Error(), `plan maintenance window "w"`) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for i := range MaxWindows {
		b.apply(WindowSet{Window{Name: fmt.Sprint(i), From: hour(1), Until: hour(2)}})
	}
	b.apply(WindowSet{Window{Name: "7", From: hour(3), Until: hour(4)}}) // replaces an existing window
	if _, err := b.e.Apply(WindowSet{Window{Name: "more", From: hour(1), Until: hour(2)}}, b.now); err == nil {
		t.Error("there are more windows than may be")
	}
	if _, err := b.e.Apply(WindowGone{"more"}, b.now); err == nil {
		t.Error("a window was called off that there is not")
	}
}

// A preemptor is placed where it will not overlap a window, and a plan is cancelled if its nodes get one.
func TestWindow_PreemptionAvoidsIt(t *testing.T) {
	b := windowHarness(t, 2)
	low := func(id string) Gang {
		g := gangNeeding(id, "low", 8, gang.Need{}, 10*time.Hour)
		g.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
		return g
	}
	b.e.state.Tiers[0].Grace = 10 * time.Second
	b.submit(low("a")) // on n-0, and the cheaper victim because it is younger
	b.submit(low("b"))
	window := Window{Name: "w", From: b.now.Add(time.Hour), Until: b.now.Add(2 * time.Hour), Nodes: []string{"n-0"}}
	b.apply(WindowSet{window})
	b.out = nil
	b.submit(wholeNodeGang("urgent", 2*time.Hour))
	if stop, is := b.out[0].(Stop); !is || stop.ID != "b" {
		t.Fatalf("decided %+v", b.out)
	}
	window.Nodes = nil
	b.out = nil
	b.apply(WindowSet{window})
	if at, placed := b.start("urgent"); placed != nil || !at.Equal(window.Until) || b.e.state.Counts.BrokenPlans != 1 {
		t.Errorf("decided %+v; %d plans are broken", b.out, b.e.state.Counts.BrokenPlans)
	}
}

// The reason names the window that blocks the gang, and ignores the windows of nodes that are full anyway.
func TestWindow_ReasonNamesTheBlockingOne(t *testing.T) {
	b := windowHarness(t, 2)
	b.submit(wholeNodeGang("runs", 10*time.Hour))
	_, placed := b.start("runs")
	if placed == nil || placed[0].Node != "n-0" {
		t.Fatalf("the first one is on %v", placed)
	}
	b.apply(WindowSet{Window{Name: "early", From: b.now.Add(time.Hour), Until: b.now.Add(2 * time.Hour), Nodes: []string{"n-0"}}})
	b.apply(WindowSet{Window{Name: "night", From: b.now.Add(3 * time.Hour), Until: b.now.Add(4 * time.Hour), Nodes: []string{"n-1"}}})
	b.submit(wholeNodeGang("long", 5*time.Hour))
	code, reason, _, _ := b.e.Explainer(b.now).Explain("long")
	if code != client.WaitMaintenance || !strings.Contains(reason, "window night, which begins in 3h0m0s") {
		t.Errorf("%s: %s", code, reason)
	}
}
