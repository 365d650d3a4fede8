package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// planWindow requests a maintenance window for a node, with times relative to now.
func (w *world) planWindow(name, node string, from, until time.Duration) error {
	return w.requestErr(msg.WindowRequest{Window: gang.Window{Name: name, From: gang.Millis(w.now.Add(from)), Until: gang.Millis(w.now.Add(until)), Nodes: []string{node}}, Reply: 901})
}

// requestErr sends a request whose Reply is 901, and returns the error in the core's reply.
func (w *world) requestErr(in msg.Input) error {
	w.t.Helper()
	delete(w.answers, 901)
	w.send(in)
	a, answered := w.answers[901]
	if !answered {
		w.t.Fatalf("the request %+v got no reply", in)
	}
	return a.Err
}

// A window survives a failover. A gang that would overlap it waits until it ends, and then both the engine and Consul drop it.
func TestWindow_SurvivesFailover(t *testing.T) {
	w := readyWorld(t, 301, 1, 1)
	if err := w.planWindow("night", "client-0", 30*time.Second, 90*time.Second); err != nil {
		t.Fatal(err)
	}
	if rec := w.kv["maintenance/night"]; rec == nil {
		t.Fatal("the window was not written to Consul")
	}
	spec := simSpec(8, 8)
	spec.Estimate = 2 * time.Minute
	id := w.submit(spec)
	check := func() {
		t.Helper()
		if s := w.statusOf(w.core.gangs.Get(id), true); s.State != gang.Queued || s.Code != client.WaitMaintenance {
			t.Fatalf("the gang is %s with code %s: %s; want it queued for maintenance", s.State, s.Code, s.Reason)
		}
	}
	check()
	w.restart(1)
	w.until(1, "the new leader schedules", func() bool { return w.core.step.Deciding() })
	check()
	if all := w.core.maintenance.Statuses(); len(all) != 1 || all[0].NodeNames[0] != "client-0" || all[0].Nodes[0] != "node-0" {
		t.Errorf("the windows are %+v", all)
	}
	startTime := w.now
	w.until(1, "the gang runs", func() bool { return w.state(id).Placed() })
	if waited := w.now.Sub(startTime); waited < time.Minute || len(w.core.maintenance.Statuses()) > 0 || w.kv["maintenance/night"] != nil {
		t.Errorf("the gang started %s after the failover, and the windows are %v; want at least a minute and no window", waited, w.core.maintenance.Statuses())
	}
}

// A window's domain must exist, because a typo would otherwise leave the nodes in service.
func TestWindow_RequiresAKnownDomain(t *testing.T) {
	w := readyWorld(t, 303, 2, 2)
	for _, c := range []struct{ level, domain, field, want string }{
		{"leaf", "l3", "domain", "l0"},
		{"rack", "l3", "level", "leaf"},
		{"leaf", "l0", "", ""},
	} {
		err := w.requestErr(msg.WindowRequest{Window: gang.Window{Name: "w", From: gang.Millis(w.now), Until: gang.Millis(w.now.Add(time.Hour)), Level: c.level, Domain: c.domain}, Reply: 901})
		if c.want == "" && err != nil || c.want != "" && (!isRefusal(err, c.field) || !mentions(err.Error(), c.want)) {
			t.Errorf("%s %s: %v, want %s", c.level, c.domain, err, c.want)
		}
	}
}

func TestWindow_InvalidIsRefused(t *testing.T) {
	w := readyWorld(t, 302, 2, 2)
	refused := new(gang.RefusedError)
	for what, err := range map[string]error{
		"an unknown node":         w.planWindow("w", "client-9", time.Minute, time.Hour),
		"a window in the past":    w.planWindow("w", "client-0", -time.Hour, -time.Minute),
		"a window without a name": w.planWindow("", "client-0", time.Minute, time.Hour),
	} {
		if !errors.As(err, &refused) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := w.requestErr(msg.WindowGoneRequest{Name: "w", Reply: 901}); !errors.Is(err, gang.ErrNoWindow) {
		t.Errorf("cancelling an unknown window returned %v, want ErrNoWindow", err)
	}
	if err := errors.Join(w.planWindow("w", "node-1", time.Minute, time.Hour), w.requestErr(msg.WindowGoneRequest{Name: "w", Reply: 901})); err != nil || len(w.kv["maintenance/w"]) > 0 {
		t.Errorf("after planning and cancelling a window: error %v, record %q; want neither", err, w.kv["maintenance/w"])
	}
	if n := w.core.engine.Cluster().Node("node-1"); !n.Schedulable {
		t.Error("the node is unschedulable after its window was cancelled")
	}
}

// reserve requests a window of an hour that reserves a node for tenants.
func (w *world) reserve(name, node string, from time.Duration, tenants ...string) error {
	window := gang.Window{Name: name, From: gang.Millis(w.now.Add(from)), Until: gang.Millis(w.now.Add(from + time.Hour)), Nodes: []string{node}, Tenants: tenants}
	return w.requestErr(msg.WindowRequest{Window: window, Reply: 901})
}

func TestTenantWindow_SurvivesFailover(t *testing.T) {
	w := readyWorld(t, 304, 1, 1)
	if err := w.reserve("paper", "client-0", 0, "lab"); err != nil {
		t.Fatal(err)
	}
	spec := simSpec(8, 8)
	spec.Estimate = time.Hour
	other := w.submit(spec)
	w.restart(1)
	w.until(1, "the new leader schedules", func() bool { return w.core.step.Deciding() })
	if s := w.statusOf(w.core.gangs.Get(other), true); s.State != gang.Queued || s.Code != client.WaitReservedNodes {
		t.Fatalf("the other tenant's gang is %s with code %s: %s; want it queued for reserved_nodes", s.State, s.Code, s.Reason)
	}
	spec.Tenant = "lab"
	admitted := w.submit(spec)
	w.until(1, "the admitted gang succeeds", func() bool { return w.state(admitted) == gang.Succeeded })
	if w.state(other) != gang.Queued {
		t.Errorf("the other tenant's gang is %s, want it queued", w.state(other))
	}
}

func TestTenantWindow_CatchesMistakes(t *testing.T) {
	w := readyWorld(t, 305, 2, 2)
	spec := simSpec(8, 8)
	spec.Tenant = "research"
	w.submit(spec)
	if err := w.reserve("paper", "client-0", time.Hour, "reserach"); !isRefusal(err, "tenants") || !mentions(err.Error(), `did you mean "research"`) {
		t.Errorf("a misspelt tenant: %v", err)
	}
	if err := w.reserve("paper", "client-0", time.Hour, "a b"); !isRefusal(err, "tenants") {
		t.Errorf("an invalid tenant: %v", err)
	}
	if err := w.reserve("paper", "client-0", time.Hour, "research", "guests", "research"); err != nil {
		t.Fatal(err)
	}
	if s := w.core.maintenance.Statuses()[0]; !slices.Equal(s.Tenants, []string{"guests", "research"}) || !slices.Equal(s.UnknownTenants, []string{"guests"}) {
		t.Errorf("got the tenants %q, of which %q are unknown; want guests and research, of which guests is", s.Tenants, s.UnknownTenants)
	}
	if err := w.reserve("demo", "client-0", 90*time.Minute, "sales"); !isRefusal(err, "nodes") || !mentions(err.Error(), "paper") {
		t.Errorf("a double booking: %v", err)
	}
	if err := errors.Join(w.reserve("after", "client-0", 2*time.Hour, "sales"), w.reserve("beside", "client-1", time.Hour, "sales")); err != nil {
		t.Errorf("windows at another time or on another node: %v", err)
	}
}
