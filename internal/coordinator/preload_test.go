package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// decidePreload executes a preload decision as if the engine had made it.
func (w parkWorld) decidePreload(model, evict string) []msg.PreloadModel {
	place := gang.Member{Node: w.lane.Node(), GPUs: w.lane.GPUs()}
	w.transition(func() {
		w.core.execute(scheduler.Preload{Place: place, Model: w.lane.LaneKeyOf(model), Evict: w.lane.LaneKeyOf(evict)})
	})
	w.send(msg.Tick{})
	return takeActions[msg.PreloadModel](w)
}

// requestModel submits a gang that names a model but does not run yet.
func (w parkWorld) requestModel(model string) *gangs.Gang {
	spec := modelSpec(model)
	spec.GPUs = 4
	spec.GPUsPerNode = 4
	return w.core.gangs.Get(w.submit(spec))
}

// newBusyWorld returns a world whose lane runs a long gang of model a.
func newBusyWorld(t *testing.T, parked ...string) parkWorld {
	w := newParkWorld(t, modelSpec("a"), parked...)
	w.runSteps = 100_000
	w.startGang(2, modelSpec("a"))
	return w
}

func TestPreload_SendsPinsAndHoldsUntilConfirmed(t *testing.T) {
	w := newBusyWorld(t)
	w.requestModel(version1)
	orders := w.decidePreload(version1, "b")
	if len(orders) != 1 || orders[0].Pins.Key() != fullDigest(version1) || !slices.Equal(orders[0].Evict, []string{"b"}) || len(takeActions[msg.PreloadMeasured](w)) != 1 {
		t.Fatalf("orders: %+v", orders)
	}
	w.reportParking(w.lane, "a")
	if !w.lastParked().NoPreload {
		t.Error("a report that crossed the order lets the engine repeat it")
	}
	w.send(msg.KeeperParking{Keeper: w.lane.Keeper(), Model: "a", Parking: gang.Parking{Slots: 1, Models: []gang.ParkedModel{{Model: version1, Loading: true}}}})
	if p := w.lastParked(); p.NoPreload || p.Loading != w.lane.LaneKeyOf(version1) {
		t.Errorf("the engine has %+v", p)
	}
}

func TestPreload_RefusalCorrectsTheEngine(t *testing.T) {
	for name, prepare := range map[string]func(parkWorld) string{
		"never requested": func(parkWorld) string { return version1 },
		"not on disk":     func(w parkWorld) string { w.requestModel(version3); return version3 },
		"rolled back": func(w parkWorld) string {
			w.cancel(w.requestModel(version2))
			w.requestModel(version1)
			return version2
		},
	} {
		w := newBusyWorld(t)
		if orders := w.decidePreload(prepare(w), ""); len(orders) > 0 || !w.lastParked().NoPreload {
			t.Errorf("%s: orders %+v, engine %+v", name, orders, w.lastParked())
		}
		w.tickFor(preloadBackoff + time.Second)
		if w.lastParked().NoPreload {
			t.Errorf("%s: the hold does not end", name)
		}
	}
}

func TestFreeCache_EvictsBeforeClosing(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1), version2, "b")
	w.requestModel(version3)
	w.until(2, "the download is urgent", func() bool { return w.core.caches.Tree().Prioritized(fullDigest(version3)) })
	full := func(assignment uint64) {
		w.send(msg.CacheReported{UUIDs: w.nodes[0].uuids, Report: weights.Report{CapacityBytes: 1 << 40, Copies: []weights.Copy{
			{Digest: fullDigest(version3), Assignment: assignment, Fault: weights.Fault{Code: weights.CacheFull}},
		}}})
	}
	full(1)
	if orders := takeActions[msg.PreloadModel](w); len(orders) != 1 || !slices.Equal(orders[0].Evict, []string{version2}) || w.lane.State() != gang.LaneIdle {
		t.Fatalf("orders %+v, lane %s", orders, w.lane.State())
	}
	w.reportParking(w.lane, version1, "b")
	full(2)
	if w.lane.State() == gang.LaneIdle {
		t.Error("the lane still holds its active version")
	}
}
