package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
)

// h100World has an SXM node and two PCIe nodes, which report their real memory.
func h100World(t *testing.T) *world {
	w := readyWorld(t, 1, 3, 3)
	for i := 1; i < 3; i++ {
		w.nodes[i].variant = gpumodel.Variant("NVIDIA H100 PCIe")
		w.send(msg.NodeChanged{Node: w.nodeView(i, 3)})
	}
	return w
}

func TestPlacement_KeepsGPUVariantsApart(t *testing.T) {
	for _, c := range []struct {
		request string
		gpus    int
		want    string
	}{
		{"", 16, "H100-80GB-PCIe"}, {"H100-80GB", 16, "H100-80GB-PCIe"}, {"H100-80GB-PCIe", 8, "H100-80GB-PCIe"}, {"H100-80GB-SXM", 8, "H100-80GB"},
	} {
		w := h100World(t)
		spec := simSpec(c.gpus, 8)
		spec.GPU = c.request
		g := w.core.gangs.Get(w.submit(spec))
		w.await(g.ID(), gang.Running)
		for _, m := range g.Members() {
			if got := w.core.Cluster().Node(m.Node).Model; got != c.want {
				t.Errorf("%d x %q: a member is on %s, want %s", c.gpus, c.request, got, c.want)
			}
		}
		spec.GPUs = 24
		if _, err := w.core.engine.Check(spec); !isRefusal(err, "gpus") {
			t.Errorf("24 x %q: %v", c.request, err)
		}
	}
}

func TestPlacement_RealH100Has80GiB(t *testing.T) {
	w := h100World(t)
	spec := simSpec(8, 8)
	spec.GPUMemoryMiB = 80 << 10
	w.await(w.submit(spec), gang.Succeeded)
	spec.GPUMemoryMiB++
	if _, err := w.core.engine.Check(spec); !isRefusal(err, "gpu_memory") {
		t.Errorf("more than 80 GiB: %v", err)
	}
}

// An earlier release did not distinguish the variants.
func TestFailover_KeepsAGangOnMixedVariants(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.runSteps = 40
	id := w.submit(simSpec(16, 8))
	w.await(id, gang.Running)
	w.nodes[1].variant = "-PCIe"
	w.startTerm(2)
	w.await(id, gang.Succeeded)
	if w.core.gangs.Get(id).Attempt() != 1 {
		t.Errorf("the gang was restarted: %+v", w.core.gangs.Get(id).Attempts())
	}
}
