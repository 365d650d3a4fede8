package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func TestTheStateOfANode(t *testing.T) {
	uuids := func(w *world) []string { return w.nodes[0].uuids }
	nomad := func(change func(*NodeView)) func(*world) {
		return func(w *world) {
			v := w.view(0, 1)
			change(&v)
			w.tell(NodeChanged{v})
		}
	}
	for _, c := range []struct {
		want   cluster.NodeState
		befell func(*world)
	}{
		{cluster.NodeReady, func(*world) {}},
		{cluster.NodeDown, nomad(func(v *NodeView) { v.Down, v.Draining = true, true })},
		{cluster.NodeDown, nomad(func(v *NodeView) { v.Ready = false })},
		{cluster.NodeDraining, nomad(func(v *NodeView) { v.Draining, v.Eligible = true, false })},
		{cluster.NodeIneligible, nomad(func(v *NodeView) { v.Eligible = false })},
		{cluster.NodeSilent, func(w *world) { w.tell(HostSilent{uuids(w)}) }},
		{cluster.NodeReady, func(w *world) { w.tell(HostSilent{uuids(w)}); w.tell(HostHeard{uuids(w)}) }},
		{cluster.NodeLeaving, func(w *world) { w.tell(DriverUp{UUIDs: uuids(w), Spot: true, Notice: &SpotNotice{}}) }},
		{cluster.NodeReady, func(w *world) { w.tell(DriverUp{UUIDs: uuids(w), Spot: true}) }},
		{cluster.NodeUnknown, func(w *world) { w.tell(DriverDown{uuids(w)}) }},
		{cluster.NodeUnknown, nomad(func(v *NodeView) { v.Devices = nil })},
		{cluster.NodeFull, func(w *world) { w.core.noRoomOn(w.nodes[0].id, "memory exhausted") }},
	} {
		w := ready(t, 50, 1, 1)
		c.befell(w)
		n := w.core.View().Nodes()[0]
		if n.State != c.want || (n.Why == "") != (c.want == cluster.NodeReady) || (n.Free == 8) != (c.want == cluster.NodeReady) {
			t.Errorf("it is %s with %d GPUs free (%s), want %s", n.State, n.Free, n.Why, c.want)
		}
	}
}

func TestANodeOfWhichOnlyALaneTells(t *testing.T) {
	c := NewCore(Config{Rules: scheduler.Config{Levels: []string{"leaf"}}})
	lane := &gang.Lane{Version: 1, ID: "l", State: gang.LaneLost, Node: "n", GPUs: []int{0}, Gang: "sim-00000000", Job: "gangd.x"}
	c.Step(simStart, Restored{Lanes: []*gang.Lane{lane}})
	if n := c.View().Nodes(); len(n) != 1 || n[0].State != cluster.NodeUnknown || n[0].Why == "" {
		t.Errorf("it is shown as %+v", n)
	}
}

// Machines and templates come and go for years.
func TestNothingIsKeptOfWhatIsGone(t *testing.T) {
	w := ready(t, 51, 2, 2)
	first, second := w.submit(simSpec(8, 8)), w.submit(simSpec(8, 8))
	w.tell(TemplateSeen{"foreign", 3})
	w.until(2, "the first one's success", func() bool { return w.state(first) == gang.Succeeded })
	w.tell(CancelRequest{ID: second, Reply: 900})
	w.until(2, "the second one's end", func() bool { return w.state(second).Terminal() && w.core.lanes.count() == 0 && len(w.mail) == 0 })
	if len(w.core.gangs.templates) != 0 {
		t.Errorf("templates %v are kept, though no gang is left that needs them", w.core.gangs.templates)
	}
	n := w.nodes[0]
	w.tell(NodeRemoved{n.id})
	w.tell(Tick{})
	if sizes(w.core)["Registry.hosts"] != 16 {
		t.Errorf("%d GPUs of living hosts are known, want 16: the node may come back", sizes(w.core)["Registry.hosts"])
	}
	w.tell(HostSilent{n.uuids})
	w.tell(DriverDown{n.uuids})
	w.now = w.now.Add(nodes.HostForgotten)
	w.tell(Tick{})
	if sizes(w.core)["Registry.hosts"] != 8 {
		t.Errorf("%d GPUs of hosts are known, want 8", sizes(w.core)["Registry.hosts"])
	}
	w.tell(HostSilent{w.nodes[1].uuids})
	w.now = w.now.Add(nodes.HostForgotten)
	w.tell(Tick{})
	if sizes(w.core)["Registry.hosts"] != 8 {
		t.Errorf("a host that is silent for a while is forgotten")
	}
}

// A host may be silent for a moment before Nomad has told of its node, and before its driver
// plugin has come, as where 2,000 nodes come at once. Its driver plugin's stream is whole then, and it does
// not say again what it said.
func TestAHostIsSilentBeforeItsNodeIsKnown(t *testing.T) {
	w := newWorld(t, 35, 1, 1)
	n := w.nodes[0]
	device, driver := Inventory{n.gpus()}, DriverUp{UUIDs: n.uuids}
	silent, heard, node := HostSilent{n.uuids}, HostHeard{n.uuids}, NodesListed{[]NodeView{w.view(0, 1)}}
	for _, order := range [][]Input{
		{device, driver, silent, heard, node},
		{device, silent, heard, driver, node},
		{driver, silent, device, heard, node},
		{device, silent, heard, node, driver},
		{node, device, silent, NodeRemoved{n.id}, heard, driver, node},
	} {
		c := NewCore(Config{Rules: worldRules, MaxQueue: 1, MaxFinished: 1})
		for _, in := range append([]Input{Restored{}}, order...) {
			c.Step(w.now, in)
			c.Step(w.now, Tick{})
		}
		if known := c.Cluster().Node(n.id); !known.Schedulable {
			t.Errorf("after %v the node is %s: %s", order, known.State, known.Why)
		}
		for _, in := range []Input{NodeRemoved{n.id}, silent, DriverDown{n.uuids}} {
			c.Step(w.now, in)
		}
		c.Step(w.now.Add(nodes.HostForgotten), Tick{})
		if sizes(c)["Registry.hosts"] != 0 {
			t.Errorf("%d GPUs of a machine that was taken away are remembered", sizes(c)["Registry.hosts"])
		}
	}
}

var simStart = time.Unix(1_800_000_000, 0)
