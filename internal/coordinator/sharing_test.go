package coordinator

import (
	"maps"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

func TestShareNodes_OnTwoNodes(t *testing.T) {
	for name, c := range map[string]struct {
		count, gpus, asks      int
		overrides              gang.Overrides
		distinct, templatePort bool
		want                   []int // the number of members on each node, in ascending order; nil if the gang is refused
	}{
		"enough nodes":      {count: 2, gpus: 1, want: []int{1, 1}},
		"on request":        {count: 2, gpus: 1, asks: 8, want: []int{2}},
		"fewest nodes":      {count: 5, gpus: 1, want: []int{5}},
		"prime count":       {count: 11, gpus: 1, want: []int{5, 6}},
		"wide members":      {count: 3, gpus: 4, want: []int{1, 2}},
		"one eligible node": {count: 2, gpus: 1, overrides: *specIn("b").Overrides, want: []int{2}},
		"dynamic port":      {count: 3, gpus: 1, overrides: gang.Overrides{Ports: map[string]int{"a": 0}}, want: []int{3}},
		"static port":       {count: 3, gpus: 1, overrides: gang.Overrides{Ports: map[string]int{"a": 6006}}},
		"template's port":   {count: 3, gpus: 1, templatePort: true},
		"single writer":     {count: 3, gpus: 1, overrides: gang.Overrides{Volumes: []gang.Volume{{Source: "d", AccessMode: gang.AccessSingleWriter}}}},
		"distinct hosts":    {count: 3, gpus: 1, distinct: true},
		"no packing":        {count: 3, gpus: 5},
		"request too large": {count: 100, gpus: 1, asks: 100},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 2, 2)
			spec := simSpec(c.count*c.gpus, c.gpus)
			w.setDatacenters("a", "b")
			c.overrides.Jobspec = &gang.Jobspec{ShareNodes: !c.distinct}
			spec.Overrides = &c.overrides
			spec.MembersPerNode = c.asks
			template := msg.Template{Version: w.version, Requirements: new(feasibility.Requirements), StaticPorts: c.templatePort}
			template.Overrides = &gang.OverridePolicy{Allow: gang.OverrideNames, Volumes: []string{"d:rw"}}
			w.must(template.Admit(&spec))
			in := msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: 1}
			_, planned := w.core.View().DryRun(in)
			w.send(in)
			if err := w.answers[1].Err; (err != nil) != (c.want == nil) || (planned != nil) != (c.want == nil) {
				t.Fatalf("submit: %v; plan: %v", err, planned)
			} else if c.want == nil {
				return
			}
			id := w.answers[1].Statuses[0].ID
			on := make(map[string]int)
			w.until(2, "the gang runs", func() bool { return w.state(id) == gang.Running })
			for _, m := range w.core.gangs.Get(id).Members() {
				on[m.Node]++
			}
			if got := slices.Sorted(maps.Values(on)); !slices.Equal(got, c.want) {
				t.Errorf("got %v members on the nodes, want %v", got, c.want)
			}
			w.restart(2)
			w.until(2, "the gang succeeds", func() bool { return w.state(id) == gang.Succeeded })
		})
	}
}

func TestShareNodes_AJobThatNomadWouldRunStartsOrIsRefused(t *testing.T) {
	for count := 1; count <= 12; count++ {
		w := readyWorld(t, 1, 2, 2)
		spec := simSpec(count, 1)
		w.nodes = append(w.nodes, &simNode{id: "node-2", uuids: []string{"GPU-a", "GPU-b", "GPU-c", "GPU-d"}})
		w.setDatacenters("other", "b", "b") // the gang may use one node with 8 GPUs and one with 4
		w.send(msg.Inventory{GPUs: w.nodes[2].gpus()})
		w.send(msg.DriverUp{UUIDs: w.nodes[2].uuids})
		spec.Overrides = &gang.Overrides{Jobspec: &gang.Jobspec{ShareNodes: true}}
		template := msg.Template{Version: w.version, Requirements: new(onlyDatacenter("b"))}
		in := msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: 1}
		_, planned := w.core.View().DryRun(in)
		w.send(in)
		if a := w.answers[1]; isRefusal(a.Err, "gpus") != (count > 8) || (planned != nil) != (count > 8) {
			t.Errorf("%d members: submit: %v; plan: %v", count, a.Err, planned)
		} else if a.Err == nil {
			w.await(a.Statuses[0].ID, gang.Running)
		}
	}
}

func TestShareNodes_AJobThatLacksSuitableNodesWaits(t *testing.T) {
	for name, mutate := range map[string]func(*msg.NodeView){
		"memory":   func(v *msg.NodeView) { v.Capacity.MemoryMiB = 300 },
		"topology": func(v *msg.NodeView) { v.Domains = []string{"far"} },
		"GPU model": func(v *msg.NodeView) {
			for uuid, g := range v.Devices {
				g.Variant = "-PCIe"
				v.Devices[uuid] = g
			}
		},
	} {
		w := readyWorld(t, 1, 3, 3)
		spec := simSpec(12, 1)
		w.setDatacenters("other", "b")
		v := w.nodeView(2, 3)
		v.Capacity.MemoryMiB = 1000
		v.Properties = &feasibility.Node{ID: v.ID, Datacenter: "b", Devices: []feasibility.Device{{Name: "nvidia/gpu/H100", Count: 8}}}
		mutate(&v)
		w.send(msg.NodeChanged{Node: v})
		spec.Overrides = &gang.Overrides{Jobspec: &gang.Jobspec{ShareNodes: true}}
		spec.Topology.Require = "leaf"
		spec.Overrides.Resources.MemoryMiB = 100
		template := msg.Template{Version: w.version, Requirements: new(onlyDatacenter("b")), Overrides: &gang.OverridePolicy{Allow: gang.OverrideNames}}
		template.Fill(&spec)
		w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: 1})
		if a := w.answers[1]; a.Err != nil || w.state(a.Statuses[0].ID) != gang.Queued {
			t.Errorf("%s: got %+v", name, a)
		}
	}
}
