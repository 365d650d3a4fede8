package coordinator

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func TestGPUFaults_ExpireAfterADay(t *testing.T) {
	w := readyWorld(t, 60, 1, 1)
	n := w.nodes[0]
	faults := func() (all []int) {
		for _, g := range w.core.View().Nodes()[0].GPUs {
			all = append(all, g.Faults)
		}
		return all
	}
	gpus := n.gpus()
	gpus[2].Healthy = false
	gpus[2].Reason = "Xid 79"
	w.send(msg.Inventory{GPUs: gpus})
	w.send(msg.Inventory{GPUs: gpus}) // still unhealthy, which is not a new fault
	w.send(msg.Inventory{GPUs: n.gpus()})
	if got, want := faults(), []int{0, 0, 1, 0, 0, 0, 0, 0}; !slices.Equal(got, want) {
		t.Fatalf("after one GPU failed: faults %v, want %v", got, want)
	}
	id := w.submit(simSpec(2, 2))
	w.until(1, "the start", func() bool { return w.state(id) == gang.Running })
	if got := w.core.gangs.Get(id).Members()[0].GPUs; !slices.Equal(got, []int{4, 5}) && !slices.Equal(got, []int{0, 1}) {
		t.Errorf("the gang runs on GPUs %v, though others had no fault", got)
	}
	w.core.stopper.loseLane(w.core.lanes.All()[0], "its keeper is gone")
	if got, want := faults(), []int{1, 1, 1, 0, 0, 0, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("after the loss of a member: faults %v, want %v", got, want)
	}
	w.now = w.now.Add(nodes.FaultTTL)
	w.send(msg.Tick{})
	if got := faults(); !slices.Equal(got, make([]int, 8)) {
		t.Errorf("a day later: faults %v", got)
	}
}

func TestOtherJobs_ResourcesAreUnavailableToGangs(t *testing.T) {
	w := readyWorld(t, 61, 1, 1)
	uuid := w.nodes[0].uuids[3]
	v := w.nodeView(0, 1)
	v.Capacity = cluster.Resources{CPUMHz: 8000, MemoryMiB: 96 << 10}
	v.Foreign = cluster.Resources{CPUMHz: 500, MemoryMiB: 84 << 10}
	v.HeldBy = map[string]string{uuid: "notebook"}
	w.send(msg.NodeChanged{Node: v})
	n := w.core.View().Nodes()[0]
	if g := n.GPUs[3]; g.Healthy || g.Job != "notebook" || g.Reason != "held by Nomad job notebook" || n.Free != 7 {
		t.Errorf("%d GPUs are free, want 7; the GPU of the other job is %+v", n.Free, g)
	}
	// An unhealthy GPU is not shown as held by a job, whatever reason the device plugin gives.
	unhealthy := w.nodes[0].gpus()
	unhealthy[3].Healthy = false
	unhealthy[3].Reason = "held by Nomad job notebook"
	w.send(msg.Inventory{GPUs: unhealthy})
	if g := w.core.View().Nodes()[0].GPUs[3]; g.Healthy || g.Job != "" {
		t.Errorf("an unhealthy GPU: %+v", g)
	}
	w.send(msg.Inventory{GPUs: w.nodes[0].gpus()})
	spec := simSpec(4, 4)
	template := msg.Template{Version: 1, Need: gang.Need{CPUMHz: 100, MemoryMiB: 64 << 10}}
	template.Fill(&spec)
	id := w.submit(spec)
	code, reason, _, waits := w.core.engine.Explainer(w.core.step.Now()).Explain(id)
	if want := "12 GiB"; !waits || code != client.WaitCapacity || !strings.Contains(reason, want) {
		t.Errorf("the gang waits = %t with code %s and reason %q, want a wait for capacity that mentions %q", waits, code, reason, want)
	}
	v.Foreign = cluster.Resources{}
	v.HeldBy = nil
	w.send(msg.NodeChanged{Node: v})
	w.until(1, "the gang's end", func() bool { return w.state(id) == gang.Succeeded })
}

// faultsOf returns the fault count that operators see for a GPU.
func (w *world) faultsOf(uuid string) int {
	for _, n := range w.core.View().Nodes() {
		for _, g := range n.GPUs {
			if g.UUID == uuid {
				return g.Faults
			}
		}
	}
	return 0
}
