package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func TestGaugesCountTheQueueAndGPUs(t *testing.T) {
	w := modelWorld(t, 2)
	w.runSteps = 1000
	w.await(w.submit(simSpec(8, 8)), gang.Running)
	wide := simSpec(16, 8)
	w.submit(wide)
	w.tell(HoldRequest{ID: w.submit(wide), Held: true})
	w.pass(5 * time.Second)

	got := w.core.View().Gauges()
	load := got.Workloads[Workload{wide.Tier, wide.Tenant}]
	if *load != (WorkloadGauges{QueuedGangs: 1, QueuedGPUs: 16, RunningGPUs: 8, Oldest: load.Oldest}) || !about(load.Oldest, 5*time.Second) {
		t.Errorf("workload %+v", load)
	}
	if gpus := got.GPUs[w.core.Cluster().Models()[0]]; *gpus != (GPUStates{Free: 8, Allocated: 8}) || got.Nodes[cluster.NodeReady] != 2 {
		t.Errorf("GPUs %+v, nodes %v", gpus, got.Nodes)
	}
}

func TestDownloadsAreMeasuredOnce(t *testing.T) {
	var previous weights.Report
	var got []Action
	corrupt := weights.Fault{Code: weights.SourceCorrupt}
	for _, c := range []weights.Copy{
		{Assignment: 1, Source: "peer", Received: 100}, // under an earlier leader
		{Assignment: 1, Source: "peer", Received: 130, Fault: corrupt},
		{Assignment: 1, Source: "peer", Received: 130, Fault: corrupt},
		{Assignment: 2, Source: weights.Origin, Received: 200},
		{State: weights.Ready},
	} {
		report := weights.Report{Secret: "s", Copies: []weights.Copy{c}}
		got, previous = append(got, measureDownloads(previous, report)...), report
	}
	if want := []Action{DownloadMeasured{Bytes: 30, Fault: corrupt.Code}, DownloadMeasured{Bytes: 70, FromOrigin: true}}; !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}
