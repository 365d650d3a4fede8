package clustercheck

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
)

func TestCheckWaits_EveryWaitEnds(t *testing.T) {
	for want, g := range map[string]client.Gang{
		check.TestNotRun:     {State: client.Queued, Code: client.WaitCapacity},
		check.TestBlobStore:  {State: client.Running, Code: client.WaitBlobStore},
		check.TestCheckpoint: {State: client.Running, CheckpointError: "checkpoint save failed"},
		"gang":               {State: client.Launching},
	} {
		var w checkWaits
		w.add(g, time.Second)
		_, early := w.verdict(check.Test{Kind: check.SaveTest}, g, time.Minute)
		w.add(g, time.Hour)
		if failure, done := w.verdict(check.Test{Kind: check.SaveTest}, g, time.Minute); early || !done || failure.Test != want {
			t.Errorf("want a failure of test %s, got %+v; verdict before the timeout: %t", want, failure, early)
		}
	}
}

func TestToCheckNode_OmitsTheDisplayGPU(t *testing.T) {
	node, unusable := toCheckNode(client.NodeStatus{GPUs: []client.GPUStatus{
		{Index: 0, Model: "T400-4GB", MemoryMiB: 4096, Healthy: true},
		{Index: 1, Model: "A100-40GB", MemoryMiB: 40960, Healthy: true},
		{Index: 2, Model: "A100-40GB", MemoryMiB: 40960, Healthy: true},
	}})
	if node.Model != "A100-40GB" || len(node.GPUs) != 2 || len(unusable) != 1 {
		t.Errorf("got the node %+v and the unusable GPUs %q, want two A100s and one unusable GPU", node, unusable)
	}
}

func TestCheck_TestsGPUsInANewLane(t *testing.T) {
	if req := new(checkRun).request(check.Test{Kind: check.NodeTest}, ""); req.Reuse != "never" {
		t.Errorf("with reuse %q, a second check would not see a newly installed PyTorch", req.Reuse)
	}
}
