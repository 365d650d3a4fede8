package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestWindow_CoversAReinstalledNode(t *testing.T) {
	for _, failover := range []bool{false, true} {
		w := readyWorld(t, 304, 2, 2)
		if err := w.planWindow("night", "client-0", 0, time.Hour); err != nil {
			t.Fatal(err)
		}
		if failover {
			w.restart(2)
			w.until(2, "the new leader schedules", func() bool { return w.core.step.Deciding() })
		}
		view := w.nodeView(0, 2)
		w.send(msg.NodeRemoved{ID: view.ID})
		view.ID = "reinstalled"
		w.send(msg.NodeChanged{Node: view})
		for id, want := range map[string]bool{"reinstalled": true, "node-1": false} {
			if n := w.core.engine.Cluster().Node(id); (n.State == client.NodeMaintenance) != want || n.Schedulable == want {
				t.Errorf("failover %t: %s is %s", failover, id, n.State)
			}
		}
	}
}
