package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
)

func TestGauges_CountTheQueueAndGPUs(t *testing.T) {
	w := modelWorld(t, 2)
	w.runSteps = 1000
	w.await(w.submit(simSpec(8, 8)), gang.Running)
	wide := simSpec(16, 8)
	w.submit(wide)
	w.send(msg.HoldRequest{ID: w.submit(wide), Held: true})
	w.tickFor(5 * time.Second)

	got := w.core.View().Gauges()
	load := got.Workloads[msg.Workload{Tier: wide.Tier, Tenant: wide.Tenant}]
	if *load != (view.WorkloadGauges{QueuedGangs: 1, QueuedGPUs: 16, RunningGPUs: 8, Oldest: load.Oldest}) || !isAbout(load.Oldest, 5*time.Second) {
		t.Errorf("workload %+v", load)
	}
	if gpus := got.GPUs[w.core.Cluster().Models()[0]]; *gpus != (view.GPUStates{Free: 8, Allocated: 8}) || got.Nodes[client.NodeReady] != 2 {
		t.Errorf("GPUs %+v, nodes %v", gpus, got.Nodes)
	}
}
