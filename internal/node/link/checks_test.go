package link

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestOrderCheck_SlowCheckDelaysNoOther(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	if a.OrderCheck("GPU-0", &linkpb.Check{Id: 1}) {
		t.Error("a check for an unknown host was accepted")
	}
	node := Node{
		Hello: func() *linkpb.NodeHello { return &linkpb.NodeHello{GpuUuids: []string{"GPU-0"}} },
		Check: func(ctx context.Context, c *linkpb.Check) *linkpb.CheckResult {
			if c.BlobUrl != "" {
				<-ctx.Done()
			}
			return &linkpb.CheckResult{Reached: []bool{true, false}, BlobError: "\xffdenied"}
		},
	}
	runInBackground(t, func(ctx context.Context) error {
		return RunNode(ctx, clientConfigFor(a.address), 100*time.Millisecond, node)
	})
	await[DriverHello](t, a.recorder, 1)
	a.OrderCheck("GPU-0", &linkpb.Check{Id: 2, BlobUrl: "file:///hangs"})
	a.OrderCheck("GPU-0", &linkpb.Check{Id: 3, Peers: []string{"a", "b"}})
	got := await[Checked](t, a.recorder, 1)[0]
	if r := got.Result; r.Id != 3 || !slices.Equal(r.Reached, []bool{true, false}) || r.BlobError != "denied" || got.UUIDs[0] != "GPU-0" {
		t.Errorf("got %v", got)
	}
}
