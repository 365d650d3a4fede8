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
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Window schedules maintenance for a few nodes, a domain or the whole cluster, or reserves them for some tenants.
func (fz *fuzzer) Window(t *rapid.T) {
	from := fz.now.Add(time.Duration(rapid.IntRange(-60, 900).Draw(t, "from")) * time.Second)
	w := Window{Name: fmt.Sprint("w", rapid.IntRange(0, 3).Draw(t, "window")), From: from, Until: from.Add(time.Duration(rapid.IntRange(100, 900).Draw(t, "long")) * time.Second)}
	switch what := rapid.IntRange(0, 4).Draw(t, "of"); {
	case what < 3:
		for range what + 1 {
			w.Nodes = append(w.Nodes, fmt.Sprint("n", rapid.IntRange(0, 9).Draw(t, "node")))
		}
	case what == 3 && len(fz.cfg.Levels) > 0:
		w.Level = rapid.SampledFrom(fz.cfg.Levels).Draw(t, "level")
		w.Domain = fmt.Sprint("d", rapid.IntRange(0, 1).Draw(t, "domain"))
	}
	w.Tenants = rapid.SampledFrom([][]string{nil, nil, {"a"}, {"c", "d"}, {"a", "b", "e"}}).Draw(t, "tenants")
	must(t, fz.apply(t, WindowSet{w}))
}

// WindowGone cancels a window.
func (fz *fuzzer) WindowGone(t *rapid.T) {
	if len(fz.windows) == 0 {
		t.Skip("there is no window")
	}
	names := make([]string, len(fz.windows))
	for i, w := range fz.windows {
		names[i] = w.Name
	}
	// Ignore the error, because the window may have ended.
	_ = fz.apply(t, WindowGone{rapid.SampledFrom(names).Draw(t, "window")})
}

// trackWindows updates the fuzzer's list of windows.
func (fz *fuzzer) trackWindows(ev Event) {
	name := ""
	switch ev := ev.(type) {
	case WindowSet:
		name = ev.Window.Name
	case WindowGone:
		name = ev.Name
	}
	fz.windows = slices.DeleteFunc(fz.windows, func(w Window) bool { return w.Name == name || !w.Until.After(fz.now) })
	if set, ok := ev.(WindowSet); ok {
		fz.windows = append(fz.windows, set.Window)
	}
}

func (fz *fuzzer) covers(w Window, node string) bool {
	if w.Level != "" {
		return fz.nodes[node].Domains[slices.Index(fz.cfg.Levels, w.Level)] == w.Domain
	}
	return len(w.Nodes) == 0 || slices.Contains(w.Nodes, node)
}

// checkNoOverlap checks that a gang does not start where its estimate would overlap a window.
func (fz *fuzzer) checkNoOverlap(t *rapid.T, d Start) {
	end := fz.e.state.Runs.ByID[d.ID].End
	for _, m := range d.Placement {
		for _, w := range fz.windows {
			if fz.covers(w, m.Node) && w.From.Before(end) && !mayOverlap(w, fz.gangs[d.ID]) {
				t.Fatalf("%s starts on %s at %s, and should end at %s; window %+v\n%s", d.ID, m.Node, fz.now, end, w, fz.history())
			}
		}
	}
}

// mayOverlap reports whether a gang may run during a window. Another tenant's gang may if it saves or is short.
func mayOverlap(w Window, g *Gang) bool {
	yields := !g.Spec.Pinned && (g.Spec.Checkpoint != nil || g.Spec.Estimate < 15*time.Minute)
	return slices.Contains(w.Tenants, g.Spec.Tenant) || len(w.Tenants) > 0 && yields
}

// reservedFor returns the tenants for which the active windows reserve a node.
func (fz *fuzzer) reservedFor(node string) (tenants []string) {
	for _, w := range fz.windows {
		if !w.From.After(fz.now) && fz.covers(w, node) {
			tenants = append(tenants, w.Tenants...)
		}
	}
	return tenants
}

// checkWindowStop checks a stop against the tenant windows. It reports whether a window justifies the stop.
func (fz *fuzzer) checkWindowStop(t *rapid.T, d Stop) bool {
	g := fz.gangs[d.ID]
	if d.Cause == Reserved && g.Spec.Pinned {
		t.Fatalf("%s is not preemptible, but was stopped for a window", d.ID)
	}
	if d.For == "" {
		return false
	}
	intrudes := false
	shielded := true
	for _, node := range fz.nodesOf(d.ID) {
		tenants := fz.reservedFor(node)
		victim := slices.Contains(tenants, g.Spec.Tenant)
		preemptor := slices.Contains(tenants, fz.gangs[d.For].Spec.Tenant)
		intrudes = intrudes || preemptor && !victim
		shielded = shielded && victim && !preemptor
	}
	if shielded || d.ByWindow && (!intrudes || g.Spec.Pinned) {
		t.Fatalf("the windows %+v do not allow %+v\n%s", fz.windows, d, fz.history())
	}
	return d.ByWindow
}

// checkDepartures checks that no gang that can save has stayed in another tenant's window from before its start.
func (fz *fuzzer) checkDepartures(t *rapid.T) {
	for _, r := range fz.e.state.Runs.ByEnd {
		for _, w := range fz.windows {
			covered := slices.ContainsFunc(r.Seats, func(s *state.Seat) bool { return s != nil && fz.covers(w, s.Node.ID) })
			excluded := len(w.Tenants) > 0 && !slices.Contains(w.Tenants, r.Spec.Tenant)
			canLeave := r.Spec.Checkpoint != nil && !r.Spec.Pinned && r.UnsavedAfter == 0
			if covered && excluded && canLeave && r.Stop == nil && r.Began.Before(w.From) && !w.From.After(fz.now) {
				t.Fatalf("%s was not stopped for the window %+v\n%s", r.ID, w, fz.history())
			}
		}
	}
}

// checkWindows checks that nodes in an ordinary window are unschedulable, and that no reservation overlaps a window
// that excludes its gang.
func (fz *fuzzer) checkWindows(t *rapid.T) {
	fz.checkDepartures(t)
	for _, n := range fz.e.state.Cluster.Nodes() {
		shut := slices.ContainsFunc(fz.windows, func(w Window) bool { return len(w.Tenants) == 0 && !w.From.After(fz.now) && fz.covers(w, n.ID) })
		if want := fz.nodes[n.ID].Schedulable && !shut; n.Schedulable != want {
			t.Fatalf("node %s: in a window = %t, but schedulable = %t\n%s", n.ID, shut, n.Schedulable, fz.history())
		}
	}
	for _, c := range fz.e.state.Calendar.All() {
		if w := fz.e.state.Queue.Holder(c); w == nil || w.Plan != nil {
			continue
		}
		for _, h := range c.Holds {
			for _, w := range fz.windows {
				from := max(c.Start, fz.now.UnixNano())
				until := c.Until
				g := fz.gangs[c.Owner]
				if slices.Contains(w.Tenants, g.Spec.Tenant) || from < w.From.UnixNano() && mayOverlap(w, g) {
					continue
				}
				if fz.covers(w, h.Timeline.Node.ID) && w.From.UnixNano() < until && w.Until.UnixNano() > from {
					t.Fatalf("%s has reserved %s from %s to %s, within window %+v\n%s", c.Owner, h.Timeline.Node.ID, time.Unix(0, from), time.Unix(0, until), w, fz.history())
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
	h := windowHarness(t, 2)
	h.apply(WindowSet{Window{Name: "night", From: h.now.Add(time.Hour), Until: h.now.Add(3 * time.Hour), Nodes: []string{"n-0"}}})
	h.submit(wholeNodeGang("short", 59*time.Minute))
	if _, placed := h.outcome("short"); placed == nil || placed[0].Node != "n-0" {
		t.Errorf("the short gang is on %v, want n-0", placed)
	}
	h.apply(Release{Seat{ID: "short", Attempt: 1}})
	h.submit(wholeNodeGang("long", 61*time.Minute))
	if _, placed := h.outcome("long"); placed == nil || placed[0].Node != "n-1" {
		t.Errorf("the long gang is on %v, want n-1", placed)
	}
	h.submit(wholeNodeGang("longer", 2*time.Hour))
	if at, placed := h.outcome("longer"); placed != nil || !at.Equal(h.now.Add(61*time.Minute)) {
		t.Errorf("the longer gang is on %v with a reserved start at %s, want it pending for 61m", placed, at)
	}
	h.submit(wholeNodeGang("longest", 90*time.Minute))
	if at, placed := h.outcome("longest"); placed != nil || !at.Equal(h.now.Add(3*time.Hour)) {
		t.Errorf("the longest gang is on %v with a reserved start at %s, want it pending for 3h", placed, at)
	}
	code, reason, _, _ := h.e.Explainer(h.now).Explain("longest")
	const want = "it would overlap maintenance window night, which begins in 1h0m0s (estimated run time 1h30m0s); expected to start in 3h0m0s"
	if code != client.WaitMaintenance || reason != want {
		t.Errorf("got the code %s and the reason %q, want a wait for the window night", code, reason)
	}
	// Cancel the window.
	h.apply(WindowGone{"night"})
	if _, placed := h.outcome("longer"); placed == nil || placed[0].Node != "n-0" {
		t.Errorf("after the window was canceled, the longer gang is on %v, want n-0", placed)
	}
}

// A cluster-wide window does not keep a wide gang from starting before it.
func TestWindow_WideGangStartsBeforeAClusterWideOne(t *testing.T) {
	h := windowHarness(t, 4)
	h.apply(WindowSet{Window{Name: "power", From: h.now.Add(2 * time.Hour), Until: h.now.Add(8 * time.Hour)}})
	for i := range 4 {
		h.submit(wholeNodeGang(fmt.Sprint("now-", i), time.Duration(10+10*i)*time.Minute))
	}
	wide := func(id string, estimate time.Duration) Gang {
		g := wholeNodeGang(id, estimate)
		g.Spec.GPUs = 32
		return g
	}
	h.submit(wide("fits", 80*time.Minute))
	h.submit(wide("later", 80*time.Minute))
	if at, _ := h.outcome("fits"); !at.Equal(h.now.Add(40 * time.Minute)) {
		t.Errorf("the first wide gang reserved a start at %s, want one in 40m", at)
	}
	if at, _ := h.outcome("later"); !at.Equal(h.now.Add(8 * time.Hour)) {
		t.Errorf("the second wide gang reserved a start at %s, want the end of the window", at)
	}
}

// During a window nothing starts on its nodes, and gangs that can save are stopped. The engine sets timers for the
// window's start and end.
func TestWindow_DrainsAndBlocksItsNodes(t *testing.T) {
	h := windowHarness(t, 1)
	saves := wholeNodeGang("saves", 10*time.Hour)
	saves.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
	h.submit(saves)
	began := h.now
	h.apply(WindowSet{Window{Name: "w", From: h.now.Add(time.Hour), Until: h.now.Add(2 * time.Hour), Level: "leaf", Domain: "l0"}})
	if at, ok := h.e.Next(); !ok || !at.Equal(began.Add(time.Hour)) {
		t.Errorf("Next() = %s, want the start of the window", at)
	}
	h.now = began.Add(time.Hour)
	h.decisions = nil
	h.apply(Tick{})
	if stop, ok := h.decisions[0].(Stop); !ok || stop.Cause != Maintained || stop.Mode != Graceful {
		t.Errorf("at the start of the window, got %+v, want a graceful stop for maintenance", h.decisions)
	}
	n := h.e.state.Cluster.Node("n-0")
	if n.State != client.NodeMaintenance || !strings.Contains(n.Why, "maintenance window w, until") {
		t.Errorf("the node is %s (%s), want it in maintenance", n.State, n.Why)
	}
	again := benchNode("n-0", "l0") // the node reports again during the window
	again.GPUs[0].Healthy = false
	h.apply(Together{Release{Seat{ID: "saves", Attempt: 1}}, NodeSet{again}})
	h.submit(wholeNodeGang("other", time.Minute))
	four := wholeNodeGang("four", time.Minute)
	four.Spec.GPUs = 4
	four.Spec.GPUsPerNode = 4
	h.submit(four)
	if _, placed := h.outcome("four"); placed != nil {
		t.Errorf("during the window, a gang started on %v", placed)
	}
	h.now = began.Add(2 * time.Hour)
	h.apply(Tick{})
	if _, placed := h.outcome("four"); placed == nil || !slices.Equal(placed[0].GPUs, []int{4, 5, 6, 7}) {
		t.Errorf("after the window, the gang is on %v, want GPUs 4 to 7", placed)
	}
	if len(h.e.state.Windows.Planned) > 0 || len(h.e.state.Windows.Closed) > 0 || h.e.state.Cluster.Node("n-0").State != "" {
		t.Errorf("the windows %v and the closed nodes %v remain, want none", h.e.state.Windows.Planned, h.e.state.Windows.Closed)
	}
}

func TestWindow_InvalidOnesAreRefused(t *testing.T) {
	h := windowHarness(t, 1)
	hour := func(n int) time.Time { return h.now.Add(time.Duration(n) * time.Hour) }
	for name, w := range map[string]Window{
		"zero length":   {Name: "w", From: hour(1), Until: hour(1)},
		"already ended": {Name: "w", From: hour(-2), Until: hour(-1)},
		"no such level": {Name: "w", From: hour(1), Until: hour(2), Level: "rack", Domain: "r"},
	} {
		if _, err := h.e.Apply(WindowSet{w}, h.now); err == nil || !strings.Contains(err.Error(), `plan maintenance window "w"`) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for i := range MaxWindows {
		h.apply(WindowSet{Window{Name: fmt.Sprint(i), From: hour(1), Until: hour(2)}})
	}
	h.apply(WindowSet{Window{Name: "7", From: hour(3), Until: hour(4)}}) // replaces an existing window
	if _, err := h.e.Apply(WindowSet{Window{Name: "more", From: hour(1), Until: hour(2)}}, h.now); err == nil {
		t.Error("adding a window beyond MaxWindows succeeded, want an error")
	}
	if _, err := h.e.Apply(WindowGone{"more"}, h.now); err == nil {
		t.Error("canceling an unknown window succeeded, want an error")
	}
}

// A preemptor is placed where it will not overlap a window, and a plan is cancelled if its nodes get one.
func TestWindow_PreemptionAvoidsIt(t *testing.T) {
	h := windowHarness(t, 2)
	low := func(id string) Gang {
		g := gangNeeding(id, "low", 8, gang.Need{}, 10*time.Hour)
		g.Spec.Checkpoint = &gang.Checkpoint{Cost: time.Second}
		return g
	}
	h.e.state.Tiers[0].Grace = 10 * time.Second
	h.submit(low("a")) // on n-0, and the cheaper victim because it is younger
	h.submit(low("b"))
	window := Window{Name: "w", From: h.now.Add(time.Hour), Until: h.now.Add(2 * time.Hour), Nodes: []string{"n-0"}}
	h.apply(WindowSet{window})
	h.decisions = nil
	h.submit(wholeNodeGang("urgent", 2*time.Hour))
	if stop, ok := h.decisions[0].(Stop); !ok || stop.ID != "b" {
		t.Fatalf("decided %+v", h.decisions)
	}
	window.Nodes = nil
	h.decisions = nil
	h.apply(WindowSet{window})
	if at, placed := h.outcome("urgent"); placed != nil || !at.Equal(window.Until) || h.e.state.Counts.BrokenPlans != 1 {
		t.Errorf("decided %+v; %d plans are broken", h.decisions, h.e.state.Counts.BrokenPlans)
	}
}

// The reason names the window that blocks the gang, and ignores the windows of nodes that are full anyway.
func TestWindow_ReasonNamesTheBlockingOne(t *testing.T) {
	h := windowHarness(t, 2)
	h.submit(wholeNodeGang("runs", 10*time.Hour))
	_, placed := h.outcome("runs")
	if placed == nil || placed[0].Node != "n-0" {
		t.Fatalf("the first gang is on %v, want n-0", placed)
	}
	h.apply(WindowSet{Window{Name: "early", From: h.now.Add(time.Hour), Until: h.now.Add(2 * time.Hour), Nodes: []string{"n-0"}}})
	h.apply(WindowSet{Window{Name: "night", From: h.now.Add(3 * time.Hour), Until: h.now.Add(4 * time.Hour), Nodes: []string{"n-1"}}})
	h.submit(wholeNodeGang("long", 5*time.Hour))
	code, reason, _, _ := h.e.Explainer(h.now).Explain("long")
	if code != client.WaitMaintenance || !strings.Contains(reason, "window night, which begins in 3h0m0s") {
		t.Errorf("got the code %s and the reason %q, want a wait for the window night", code, reason)
	}
}
