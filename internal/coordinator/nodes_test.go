package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestNodeState_FollowsNomadAndHostReports(t *testing.T) {
	uuids := func(w *world) []string { return w.nodes[0].uuids }
	nomad := func(change func(*msg.NodeView)) func(*world) {
		return func(w *world) {
			v := w.nodeView(0, 1)
			change(&v)
			w.send(msg.NodeChanged{Node: v})
		}
	}
	for _, c := range []struct {
		want   string
		change func(*world)
	}{
		{client.NodeReady, func(*world) {}},
		{client.NodeDown, nomad(func(v *msg.NodeView) {
			v.Down = true
			v.Draining = true
		})},
		{client.NodeDown, nomad(func(v *msg.NodeView) { v.Ready = false })},
		{client.NodeDraining, nomad(func(v *msg.NodeView) {
			v.Draining = true
			v.Eligible = false
		})},
		{client.NodeIneligible, nomad(func(v *msg.NodeView) { v.Eligible = false })},
		{client.NodeSilent, func(w *world) { w.send(msg.HostSilent{UUIDs: uuids(w)}) }},
		{client.NodeReady, func(w *world) { w.send(msg.HostSilent{UUIDs: uuids(w)}); w.send(msg.HostHeard{UUIDs: uuids(w)}) }},
		{client.NodeLeaving, func(w *world) { w.send(msg.DriverUp{UUIDs: uuids(w), Spot: true, Notice: &msg.SpotNotice{}}) }},
		{client.NodeReady, func(w *world) { w.send(msg.DriverUp{UUIDs: uuids(w), Spot: true}) }},
		{client.NodeUnknown, func(w *world) { w.send(msg.DriverDown{UUIDs: uuids(w)}) }},
		{client.NodeUnknown, nomad(func(v *msg.NodeView) { v.Devices = nil })},
		{client.NodeFull, func(w *world) { w.core.health.BackOff(w.nodes[0].id, placementBackoff, "memory exhausted") }},
	} {
		w := readyWorld(t, 50, 1, 1)
		c.change(w)
		n := w.core.View().Nodes()[0]
		if n.State != c.want || (n.Why == "") != (c.want == client.NodeReady) || (n.Free == 8) != (c.want == client.NodeReady) {
			t.Errorf("the node is %s with %d GPUs free (%s), want %s", n.State, n.Free, n.Why, c.want)
		}
	}
}

func TestNode_KnownOnlyFromALaneIsUnknown(t *testing.T) {
	c := NewCore(Config{Rules: scheduler.Config{Levels: []string{"leaf"}}})
	lane := &gang.Lane{Version: 1, ID: "l", State: gang.LaneLost, Node: "n", GPUs: []int{0}, Gang: "sim-00000000", Job: "gangd.x"}
	c.Step(simStart, msg.Restored{Lanes: []*gang.Lane{lane}})
	if n := c.View().Nodes(); len(n) != 1 || n[0].State != client.NodeUnknown || n[0].Why == "" {
		t.Errorf("nodes = %+v, want one in state unknown, with a reason", n)
	}
}

// Nodes and templates come and go for years, so their state must not accumulate.
func TestRemovedNodesAndTemplates_LeaveNoState(t *testing.T) {
	w := readyWorld(t, 51, 2, 2)
	first, second := w.submit(simSpec(8, 8)), w.submit(simSpec(8, 8))
	w.send(msg.TemplateSeen{Name: "foreign", Version: 3})
	w.until(2, "the first gang's success", func() bool { return w.state(first) == gang.Succeeded })
	w.send(msg.CancelRequest{ID: second, Reply: 900})
	w.until(2, "the second gang's end", func() bool { return w.state(second).Terminal() && w.core.lanes.Count() == 0 && len(w.inbox) == 0 })
	if len(w.core.templates.Names()) != 0 {
		t.Errorf("templates %v are kept, though no gang is left that needs them", w.core.templates.Names())
	}
	n := w.nodes[0]
	w.send(msg.NodeRemoved{ID: n.id})
	w.send(msg.Tick{})
	if w.sizeOf("nodes.Registry.hosts") != 16 {
		t.Errorf("%d GPUs of connected hosts are known, want 16: the node may come back", w.sizeOf("nodes.Registry.hosts"))
	}
	w.send(msg.HostSilent{UUIDs: n.uuids})
	w.send(msg.DriverDown{UUIDs: n.uuids})
	w.now = w.now.Add(nodes.HostTTL)
	w.send(msg.Tick{})
	if w.sizeOf("nodes.Registry.hosts") != 8 {
		t.Errorf("%d GPUs of hosts are known, want 8", w.sizeOf("nodes.Registry.hosts"))
	}
	w.send(msg.HostSilent{UUIDs: w.nodes[1].uuids})
	w.now = w.now.Add(nodes.HostTTL)
	w.send(msg.Tick{})
	if w.sizeOf("nodes.Registry.hosts") != 8 {
		t.Errorf("the silent host of a registered node was dropped")
	}
}

// A host can go silent briefly before Nomad has listed its node or its driver plugin has connected, as when 2,000
// nodes join at once. The plugin's stream stays open, so it does not resend its report.
func TestHost_SilentBeforeItsNodeIsListed(t *testing.T) {
	w := newWorld(t, 35, 1, 1)
	n := w.nodes[0]
	device := msg.Inventory{GPUs: n.gpus()}
	driver := msg.DriverUp{UUIDs: n.uuids}
	silent := msg.HostSilent{UUIDs: n.uuids}
	heard := msg.HostHeard{UUIDs: n.uuids}
	node := msg.NodesListed{Nodes: []msg.NodeView{w.nodeView(0, 1)}}
	for _, order := range [][]msg.Input{
		{device, driver, silent, heard, node},
		{device, silent, heard, driver, node},
		{driver, silent, device, heard, node},
		{device, silent, heard, node, driver},
		{node, device, silent, msg.NodeRemoved{ID: n.id}, heard, driver, node},
	} {
		c := NewCore(Config{Rules: worldRules, MaxQueue: 1, MaxFinished: 1})
		for _, in := range append([]msg.Input{msg.Restored{}}, order...) {
			c.Step(w.now, in)
			c.Step(w.now, msg.Tick{})
		}
		if known := c.Cluster().Node(n.id); !known.Schedulable {
			t.Errorf("after %v the node is %s: %s", order, known.State, known.Why)
		}
		for _, in := range []msg.Input{msg.NodeRemoved{ID: n.id}, silent, msg.DriverDown{UUIDs: n.uuids}} {
			c.Step(w.now, in)
		}
		c.Step(w.now.Add(nodes.HostTTL), msg.Tick{})
		if n, known := sizes(c)["nodes.Registry.hosts"]; n != 0 || !known {
			t.Errorf("the registry still has %d GPUs of a removed machine (field found: %t)", n, known)
		}
	}
}

var simStart = time.Unix(1_800_000_000, 0)
