package scheduler

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// reserve plans a window of two hours that reserves all nodes for the tenant lab.
func (h *harness) reserve(in time.Duration) {
	h.apply(WindowSet{Window{Name: "paper", From: h.now.Add(in), Until: h.now.Add(in + 2*time.Hour), Tenants: []string{"lab"}}})
}

func TestTenantWindow_ReasonsSayWhatAGangLacks(t *testing.T) {
	pinned := func(s *gang.Spec) { s.Pinned = true }
	for want, c := range map[string]struct {
		in     time.Duration
		change func(*gang.Spec)
	}{
		"will be reserved for other tenants in 1h0m0s, before this gang would end (estimated run time 3h0m0s), and it cannot save; expected to start in 3h0m0s": {time.Hour, func(*gang.Spec) {}},
		"a gang that cannot save needs an estimate or a max_run that ends before then":                                                                          {time.Hour, func(s *gang.Spec) { s.Estimate = 0 }},
		"a gang that is not preemptible needs a max_run that ends before then":                                                                                  {time.Hour, pinned},
		"too soon for this gang to make progress and save":                                                                                                      {time.Minute, func(s *gang.Spec) { s.Checkpoint = &gang.Checkpoint{Every: time.Minute} }},
		"are reserved for other tenants for another 2h0m0s; only a gang that saves within 2 minutes, or has an estimate under 15 minutes, may borrow them":      {0, func(*gang.Spec) {}},
		"a gang that is not preemptible cannot borrow them":                                                                                                     {0, pinned},
	} {
		h := windowHarness(t, 1)
		h.reserve(c.in)
		g := wholeNodeGang("other", 3*time.Hour)
		c.change(g.Spec)
		h.submit(g)
		code, reason, _, _ := h.e.Explainer(h.now).Explain("other")
		if code != client.WaitReservedNodes || !strings.Contains(reason, want) || strings.Contains(reason, "lab") || strings.Contains(reason, "paper") {
			t.Errorf("got %s: %q, want reserved_nodes: %q, without the window's name or tenant", code, reason, want)
		}
	}
}

func TestTenantWindow_ReasonsBesideRunningGangs(t *testing.T) {
	h := windowHarness(t, 1)
	h.submit(wholeNodeGang("old", 24*time.Hour))
	h.reserve(time.Hour)
	admitted := gangNeeding("admitted", "low", 8, gang.Need{}, time.Hour)
	admitted.Spec.Tenant = "lab"
	h.submit(admitted)
	if r, _, _ := h.e.Explainer(h.now).Reason("admitted"); !strings.HasSuffix(r.Detail, "window paper reserves nodes for this tenant in 1h0m0s") || r.StartsInMillis != 0 {
		t.Errorf("the admitted gang has the reason %+v, want one that names its window and no later start", r)
	}
	h.advance(time.Hour + time.Second)
	h.apply(Release{Seat{ID: "old", Attempt: 1}})
	h.submit(wholeNodeGang("later", time.Minute))
	if r, _, _ := h.e.Explainer(h.now).Reason("later"); r.Blocker.Protection != ganginfo.ProtectedWindow {
		t.Errorf("the other gang has the reason %+v, want a blocker on reserved nodes", r)
	}
}

func TestTenantWindow_ObstaclesAreTheGangsThatCannotLeave(t *testing.T) {
	h := windowHarness(t, 6)
	began := h.now
	for id, change := range map[string]func(*gang.Spec){
		"ends":     func(s *gang.Spec) { s.Estimate = 90 * time.Minute },
		"saves":    func(s *gang.Spec) { s.Checkpoint = &gang.Checkpoint{Every: time.Minute} },
		"admitted": func(s *gang.Spec) { s.Tenant = "lab" },
		"long":     func(*gang.Spec) {},
		"unknown":  func(s *gang.Spec) { s.Estimate = 0 },
		"pinned":   func(s *gang.Spec) { s.Pinned = true },
	} {
		g := wholeNodeGang(id, 5*time.Hour)
		g.Spec.Name = id
		g.Spec.Tenant = "red"
		change(g.Spec)
		h.submit(g)
	}
	h.advance(time.Hour)
	h.reserve(time.Hour)
	end := began.Add(5 * time.Hour).UnixMilli()
	want := []client.WindowObstacle{
		{ID: "pinned", Name: "pinned", Tenant: "red", GPUs: 8, UnsavedMillis: 3_600_000, End: end},
		{ID: "long", Name: "long", Tenant: "red", GPUs: 8, Preemptible: true, UnsavedMillis: 3_600_000, End: end},
		{ID: "unknown", Name: "unknown", Tenant: "red", GPUs: 8, Preemptible: true, UnsavedMillis: 3_600_000},
	}
	if got := h.e.WindowObstacles("paper", h.now); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

// A gang that fails to save keeps its work for as long as its GPUs are not needed, and is not asked again.
func TestTenantWindow_GangThatFailsToSaveBecomesAnObstacle(t *testing.T) {
	h := windowHarness(t, 1)
	g := wholeNodeGang("stuck", 24*time.Hour)
	g.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: 30 * time.Second}
	h.submit(g)
	h.reserve(time.Hour)
	if at, _ := h.e.Next(); !at.Equal(h.now.Add(58 * time.Minute)) {
		t.Errorf("Next() = %s, want two saves and a minute before the window", at)
	}
	h.advance(58*time.Minute + time.Second)
	if stop := h.e.state.Runs.ByID["stuck"].Stop; stop == nil || stop.Cause != Reserved || !stop.Optional {
		t.Fatalf("got the stop %+v, want an optional one for the window", stop)
	}
	h.advance(2 * time.Minute)
	h.decisions = nil
	h.apply(Unsaved{ID: "stuck", Attempt: 1})
	h.advance(time.Hour)
	if slices.ContainsFunc(h.decisions, func(d Decision) bool { _, stops := d.(Stop); return stops }) || len(h.e.WindowObstacles("paper", h.now)) != 1 {
		t.Errorf("decided %+v, with the obstacles %+v; want no stop and one obstacle", h.decisions, h.e.WindowObstacles("paper", h.now))
	}
}

// The first gang reserves the node for the time after the window. The second must not be told that this is its obstacle.
func TestTenantWindow_IsTheReasonOfEveryGangThatItExcludes(t *testing.T) {
	h := windowHarness(t, 1)
	h.apply(WindowSet{Window{Name: "paper", From: h.now, Until: h.now.Add(time.Hour), Tenants: []string{"lab"}}})
	for _, id := range []gang.ID{"first", "second"} {
		h.submit(wholeNodeGang(string(id), 2*time.Hour))
		if code, reason, _, _ := h.e.Explainer(h.now).Explain(id); code != client.WaitReservedNodes {
			t.Errorf("%s waits with %s: %q, want reserved_nodes", id, code, reason)
		}
	}
	if got := h.e.ReservedFor(h.e.Cluster().Node("n-0")); !slices.Equal(got, []string{"lab"}) {
		t.Errorf("the node is reserved for %v, want lab", got)
	}
}
