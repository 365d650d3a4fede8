package nomad

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// watcher collects the events of one Watch.
type watcher struct {
	t      *testing.T
	events chan Event
}

func startWatch(t *testing.T, c *Client) *watcher {
	w := &watcher{t: t, events: make(chan Event, 1024)}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Watch(ctx, func(e Event) { w.events <- e }) }()
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-done:
			if !errors.Is(err, context.Canceled) {
				t.Errorf("Watch returned %v, want context.Canceled", err)
			}
		case <-time.After(testTimeout):
			t.Error("Watch does not end with its context")
		}
	})
	return w
}

// awaitEvent returns the next event of type E for which match returns true.
func awaitEvent[E Event](w *watcher, what string, match func(E) bool) E {
	w.t.Helper()
	for deadline := time.After(testTimeout); ; {
		select {
		case event := <-w.events:
			if e, is := event.(E); is && match(e) {
				return e
			}
		case <-deadline:
			w.t.Fatalf("no %s after %s", what, testTimeout)
		}
	}
}

func TestWatch_StartsWithResync(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	register(t, c, newTemplate("before", "exec sleep 600"))
	node := onlyNode(t, c)
	opened := openLane(t, c, LaneRequest{Lane: "lane0before", Template: "before", Node: node.ID, UUIDs: gpus[:2]})
	eventually(t, "the lane runs", func() bool {
		l := findLane(t, c, opened.Job)
		return len(l.Children) == 1 && l.Children[0].Allocation != nil && l.Children[0].Allocation.ClientStatus == api.AllocClientStatusRunning
	})

	w := startWatch(t, c)
	first, ok := (<-w.events).(Resync)
	if !ok || len(first.Nodes) != 1 || len(first.Lanes) != 1 || len(first.Templates) != 1 {
		t.Fatalf("the first event is %+v, want a Resync with one node, lane and template", first)
	}
	if got := first.Templates[0]; got.Name != "before" || got.Version != opened.TemplateVersion {
		t.Errorf("got template %+v, want the lane's template in version %d", got, opened.TemplateVersion)
	}
	n := first.Nodes[0]
	if n.Meta["leaf"] != "leaf-7" || n.Status != NodeReady || !n.Eligible || n.Draining || n.Pool != "default" {
		t.Errorf("got node %+v, want it ready and eligible, with its metadata and pool", n)
	}
	if len(n.Devices) != len(gpus) || !n.Devices[0].Healthy {
		t.Errorf("got devices %+v, want all GPUs healthy", n.Devices)
	}
	if l := first.Lanes[0]; l.Job != opened.Job || l.Children[0].Allocation == nil || l.Children[0].Blocked != "" {
		t.Errorf("got lane %+v, want the opened lane with its allocation", l)
	}

	// Watch reports later changes, but does not repeat states that are older than the list.
	if err := c.PurgeLane(t.Context(), opened.Job); err != nil {
		t.Fatal(err)
	}
	for gone := false; !gone; {
		switch e := (<-w.events).(type) {
		case LaneGone:
			gone = e.Job == opened.Job
		case AllocationChanged:
			if e.DesiredStatus == api.AllocDesiredStatusRun && e.ClientStatus != api.AllocClientStatusRunning {
				t.Errorf("a stale state was reported after the Resync: %+v", e)
			}
		}
	}
	awaitEvent(w, "end of the allocation", func(e AllocationChanged) bool { return e.Job == opened.Job && e.Ended() })
}

func TestWatch_ReportsLaneLifecycle(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	register(t, c, newTemplate("failing", "sleep 0.1; echo boom >&2; exit 3"))
	registered := awaitEvent(w, "template", func(e TemplateChanged) bool { return e.Name == "failing" && e.Version > 0 })

	opened := openLane(t, c, LaneRequest{Lane: "lane0failing", Template: "failing", Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
	a := awaitEvent(w, "failure", func(e AllocationChanged) bool {
		return e.Lane == "lane0failing" && e.Failed && e.ClientStatus == ClientFailed
	})
	if a.Invalid || !strings.Contains(a.Message, "Exit Code: 3") {
		t.Errorf("got Invalid = %v and message %q, want false and exit code 3", a.Invalid, a.Message)
	}
	// The task is neither restarted nor rescheduled.
	all, _, err := c.api.Jobs().Allocations(opened.Child, true, nil)
	if err != nil || len(all) != 1 || all[0].FollowupEvalID != "" {
		t.Errorf("got %d allocations and error %v, want one that is not rescheduled", len(all), err)
	}

	if _, _, err := c.api.Jobs().Deregister(opened.Child, false, nil); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "stop by an operator", func(e LaneGone) bool { return e.Job == opened.Job })
	if _, _, err := c.api.Jobs().Deregister("failing", false, nil); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "end of the template", func(e TemplateChanged) bool { return e.Name == "failing" && e.Version > registered.Version })
}

// Template errors that only the node can detect are reported with the node's message.
func TestWatch_ReportsTemplateErrorsFromNode(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	for name, test := range map[string]struct {
		mutate  func(config map[string]any)
		invalid bool
		want    string
	}{
		"nocommand":  {func(config map[string]any) { config["command"] = "/no/such/program" }, false, "Driver Failure: "},
		"novariable": {func(config map[string]any) { config["args"] = []any{"${meta.no_such}"} }, true, "Failed Validation: "},
	} {
		job := newTemplate(name, "true")
		test.mutate(job.TaskGroups[0].Tasks[0].Config)
		register(t, c, job)
		lane := gang.LaneID("lane0" + name)
		openLane(t, c, LaneRequest{Lane: lane, Template: name, Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
		a := awaitEvent(w, "failure of "+name, func(e AllocationChanged) bool { return e.Lane == lane && e.ClientStatus == ClientFailed })
		if a.Invalid != test.invalid || !strings.HasPrefix(a.Message, test.want) {
			t.Errorf("%s: unexpected Invalid = %v or message %q", name, a.Invalid, a.Message)
		}
	}
}

func TestWatch_ReportsBlockedLane(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	register(t, c, newTemplate("blocked", "exec sleep 600"))
	node := onlyNode(t, c).ID
	first := openLane(t, c, LaneRequest{Lane: "lane0blocked", Template: "blocked", Node: node, UUIDs: gpus[3:]})
	awaitEvent(w, "placement", func(e AllocationChanged) bool { return e.Job == first.Job })

	second := openLane(t, c, LaneRequest{Lane: "lane1blocked", Template: "blocked", Node: node, UUIDs: gpus[3:]})
	e := awaitEvent(w, "blocked lane", func(e LaneBlocked) bool { return e.Job == second.Job && e.Lane == "lane1blocked" })
	if !strings.Contains(e.Reason, "1 nodes evaluated") || !strings.Contains(e.Reason, "device") {
		t.Errorf("reason = %q, want the node count and the exhausted device", e.Reason)
	}
	if l := findLane(t, c, second.Job); l.Blocked() != e.Reason || l.Gone {
		t.Errorf("the blocked lane is listed as %+v, want the reason %q", l, e.Reason)
	}
	if l := findLane(t, c, first.Job); l.Blocked() != "" || l.Gone {
		t.Errorf("the running lane is listed as %+v, want it neither blocked nor gone", l)
	}

	elsewhere := openLane(t, c, LaneRequest{Lane: "lane2blocked", Template: "blocked", Node: "no-such-node", UUIDs: gpus[:1]})
	e = awaitEvent(w, "blocked lane", func(e LaneBlocked) bool { return e.Job == elsewhere.Job })
	if !strings.Contains(e.Reason, "no-such-node") {
		t.Errorf("reason = %q, want it to name the missing node", e.Reason)
	}

	// Nomad places the blocked lane as soon as its GPU is free. Only a purge would prevent that.
	if err := c.PurgeLane(t.Context(), first.Job); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "late placement", func(e AllocationChanged) bool { return e.Job == second.Job })
}

// The list reports lanes that were stopped or purged while no watch was running.
func TestLanes_ListsStoppedLanesAsGone(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	register(t, c, newTemplate("stopped", "exec sleep 600"))
	deregister := func(job string, purge bool) {
		t.Helper()
		if _, _, err := c.api.Jobs().Deregister(job, purge, nil); err != nil {
			t.Fatal(err)
		}
	}
	for i, how := range []struct {
		name string
		stop func(OpenedLane)
	}{
		{"the parent is stopped", func(o OpenedLane) { deregister(o.Job, false) }},
		{"the parent is purged", func(o OpenedLane) { deregister(o.Job, true) }},
		{"the child is stopped", func(o OpenedLane) { deregister(o.Child, false) }},
		{"the child is purged", func(o OpenedLane) { deregister(o.Child, true) }},
	} {
		t.Run(how.name, func(t *testing.T) {
			opened := openLane(t, c, LaneRequest{Lane: gang.LaneID(fmt.Sprintf("lane%dstopped", i)), Template: "stopped", Node: "no-such-node", UUIDs: gpus[:1]})
			if l := findLane(t, c, opened.Job); l.Gone {
				t.Errorf("the lane is gone before it was stopped: %+v", l)
			}
			how.stop(opened)
			if l := findLane(t, c, opened.Job); l.Job == "" || !l.Gone {
				t.Errorf("after the stop, got lane %+v, want it listed as gone", l)
			}
		})
	}
}

func TestWatch_ReportsNodeChanges(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	node := onlyNode(t, c).ID
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	if _, err := c.api.Nodes().ToggleEligibility(node, false, nil); err != nil {
		t.Fatal(err)
	}
	e := awaitEvent(w, "ineligibility", func(e NodeChanged) bool { return e.ID == node && !e.Eligible })
	if e.Meta["leaf"] != "leaf-7" || len(e.Devices) != len(gpus) {
		t.Errorf("the event lacks the node's metadata or devices: %+v", e)
	}
	if _, err := c.api.Nodes().ToggleEligibility(node, true, nil); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "eligibility", func(e NodeChanged) bool { return e.ID == node && e.Eligible })
}

func TestWatch_SurvivesServerRestart(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Nomad")
	}
	a, err := newAgent(false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.remove)
	c := openClient(t, a)
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	register(t, c, newTemplate("one", "true"))
	awaitEvent(w, "template", func(e TemplateChanged) bool { return e.Name == "one" })

	a.kill()
	if err := a.start(); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "resync", func(Resync) bool { return true })
	register(t, c, newTemplate("two", "true"))
	// Nomad may have refused the stream just before the lists were read. The template then arrives in a second Resync
	// instead of an event.
	awaitEvent(w, "template", func(e Event) bool {
		changed, _ := e.(TemplateChanged)
		all, _ := e.(Resync)
		return slices.ContainsFunc(append(all.Templates, changed), func(t TemplateChanged) bool { return t.Name == "two" })
	})
	// The Resync after a restart lists the lane.
	req := LaneRequest{Lane: "lane0one", Template: "one", Node: "n", UUIDs: gpus[:1]}
	openLane(t, c, req)
	a.kill()
	if err := a.start(); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "resync", func(e Resync) bool {
		return len(e.Lanes) == 1 && e.Lanes[0].Lane == req.Lane && len(e.Lanes[0].Children) == 1
	})
}

func TestWatch_FollowsOnlyItsOwnNamespace(t *testing.T) {
	home := openClient(t, nomadAgent(t))
	late := openClient(t, nomadAgent(t))
	late.namespace = "late"
	late.api.SetNamespace(late.namespace)
	before := startWatch(t, late)
	awaitEvent(before, "resync", func(Resync) bool { return true })
	if _, err := home.api.Namespaces().Register(&api.Namespace{Name: late.namespace}, nil); err != nil {
		t.Fatal(err)
	}
	register(t, late, newTemplate("first", "true"))
	awaitEvent(before, "a new subscription to all namespaces", func(Resync) bool { return true })
	after := startWatch(t, late)
	awaitEvent(after, "resync", func(Resync) bool { return true })

	register(t, home, newTemplate("theirs", "true"))
	register(t, late, newTemplate("ours", "true"))
	for _, w := range []*watcher{before, after} {
		if first := awaitEvent(w, "template", func(TemplateChanged) bool { return true }); first.Name != "ours" {
			t.Errorf("saw template %q of another namespace", first.Name)
		}
	}
}
