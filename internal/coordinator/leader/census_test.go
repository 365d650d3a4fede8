package leader

import (
	"context"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestLoop_CensusWaitsForNodesAfterAFailover(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name                       string
		leading, reconnects, waits time.Duration
		want                       string
	}{
		{"the driver plugin reconnects late", 0, 4 * time.Second, 4 * time.Second, client.NodeReady},
		{"the driver plugin never reconnects", 0, never, 10 * time.Second, client.NodeUnknown},
		{"the driver plugin disconnects from an established leader", time.Minute, never, 0, client.NodeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
				time.Sleep(c.leading) // virtual time
				uuids := []string{"GPU-0"}
				h.loop.Observe(msg.DriverDown{UUIDs: uuids})
				defer time.AfterFunc(c.reconnects, func() { h.loop.Observe(msg.DriverUp{UUIDs: uuids}) }).Stop()
				time.Sleep(tickEvery) // the loop batches inputs, so a query could overtake the event

				started := time.Now()
				if _, err := h.loop.Census(ctx); err != nil {
					t.Fatal(err)
				}
				if waited := time.Since(started); (waited - c.waits).Abs() > time.Second {
					t.Errorf("Census waited %s, want about %s", waited, c.waits)
				}
				if nodes, err := h.loop.Nodes(ctx); err != nil || nodes[0].State != c.want {
					t.Errorf("Nodes = %+v, %v; want the state %s", nodes, err, c.want)
				}
			})
		})
	}
}
