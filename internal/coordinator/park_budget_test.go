package coordinator

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// newGrowingWorld returns a world with one node, whose template has 72 of 128 GiB for models, and grows to half of a node.
func newGrowingWorld(t *testing.T, nodeGiB, foreignGiB int) parkWorld {
	w := parkWorld{world: modelWorld(t, 1)}
	w.parkBytes = 72 << 30
	w.nodeMemoryPercent = 50
	node := w.nodeView(0, 2)
	node.Properties = &feasibility.Node{ID: node.ID}
	node.Capacity = cluster.Resources{MemoryMiB: nodeGiB << 10}
	node.Foreign = cluster.Resources{MemoryMiB: foreignGiB << 10}
	w.send(msg.NodeChanged{Node: node})
	return w
}

func (w parkWorld) submitWithMemory(spec gang.Spec) gang.ID {
	template := msg.Template{Version: w.version, Need: gang.Need{MemoryMiB: 128 << 10}, ParkBytes: w.parkBytes, NodeMemoryPercent: w.nodeMemoryPercent}
	template.Fill(&spec)
	reply := len(w.answers) + 1
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: reply})
	w.must(w.answers[reply].Err)
	return w.answers[reply].Statuses[0].ID
}

func TestParkBudget_GrowsWithTheNode(t *testing.T) {
	for name, c := range map[string]struct {
		nodeGiB, foreignGiB       int
		change                    func(parkWorld, *gang.Spec)
		failOver                  bool
		wantExtraGiB, wantParkGiB int
	}{
		"a whole node":          {nodeGiB: 1024, wantExtraGiB: 384, wantParkGiB: 456},
		"a failover":            {nodeGiB: 1024, failOver: true, wantExtraGiB: 384, wantParkGiB: 456},
		"other jobs":            {nodeGiB: 1024, foreignGiB: 512, wantExtraGiB: 128, wantParkGiB: 200},
		"a small node":          {nodeGiB: 128, wantParkGiB: 72},
		"a node of unknown RAM": {wantParkGiB: 72},
		"a part of a node":      {nodeGiB: 1024, wantParkGiB: 72, change: func(_ parkWorld, s *gang.Spec) { s.GPUs, s.GPUsPerNode = 4, 4 }},
		"a fixed size":          {nodeGiB: 1024, wantParkGiB: 72, change: func(w parkWorld, _ *gang.Spec) { w.nodeMemoryPercent = 0 }},
		"no park_memory":        {nodeGiB: 1024, change: func(w parkWorld, _ *gang.Spec) { w.parkBytes = 0 }},
		"a single use":          {nodeGiB: 1024, change: func(_ parkWorld, s *gang.Spec) { s.Reuse = gang.ReuseNever }},
	} {
		w := newGrowingWorld(t, c.nodeGiB, c.foreignGiB)
		spec := modelSpec("a")
		if c.change != nil {
			c.change(w, &spec)
		}
		id := w.submitWithMemory(spec)
		if c.failOver {
			w.until(2, "the lane is sent to Nomad", func() bool {
				return slices.ContainsFunc(w.actions, func(a msg.Action) bool {
					_, opens := a.(msg.OpenLane)
					return opens
				})
			})
			w.failOver()
		}
		w.await(id, gang.Succeeded)
		for _, open := range takeActions[msg.OpenLane](w) {
			if open.ExtraMiB != c.wantExtraGiB<<10 {
				t.Errorf("%s: Nomad reserves %d MiB more, want %d GiB", name, open.ExtraMiB, c.wantExtraGiB)
			}
		}
		if got := takeActions[msg.AdmitLane](w)[0].OpenedFor.ParkBytes; got != int64(c.wantParkGiB)<<30 {
			t.Errorf("%s: the keeper's budget is %d MiB, want %d GiB", name, got>>20, c.wantParkGiB)
		}
	}
}

func TestParkBudget_AnIdleLaneYieldsItsExtraMemory(t *testing.T) {
	for jobGiB, wantOpen := range map[int]bool{500: true, 600: false} {
		w := newGrowingWorld(t, 1024, 0)
		w.await(w.submitWithMemory(modelSpec("a")), gang.Succeeded)
		lane := w.core.lanes.All()[0]
		w.until(2, "the lane is idle", func() bool { return lane.State() == gang.LaneIdle && lane.Gang() == "" })
		w.send(msg.JobsBlocked{Groups: []msg.BlockedGroup{{Count: 1, Need: gang.Need{MemoryMiB: jobGiB << 10}}}})
		for range 6 {
			w.tickFor(yieldInterval / 2)
		}
		if open := lane.State() == gang.LaneIdle; open != wantOpen {
			t.Errorf("a Nomad job needs %d GiB: the lane is %s", jobGiB, lane.State())
		}
	}
}
