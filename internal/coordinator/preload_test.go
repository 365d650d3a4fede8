package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// decidePreload carries out a decision as if the engine had made it.
func (w parkWorld) decidePreload(model, evict string) []PreloadModel {
	w.core.out = Effects{}
	w.core.carryOut(scheduler.Preload{Place: w.l.site(), Model: w.l.rec.LaneKeyOf(model), Evict: w.l.rec.LaneKeyOf(evict)})
	for _, a := range w.core.out.Actions {
		w.act(a)
	}
	w.tell(Tick{})
	return taken[PreloadModel](w)
}

// request has a gang name a model without running it.
func (w parkWorld) request(model string) *entry {
	spec := modelSpec(model)
	spec.GPUs, spec.GPUsPerNode = 4, 4
	return w.core.gangs.get(w.submit(spec))
}

// newBusyWorld has its lane run a long gang of model a.
func newBusyWorld(t *testing.T, parked ...string) parkWorld {
	w := newParkWorld(t, modelSpec("a"), parked...)
	w.runSteps = 100_000
	w.running(2, modelSpec("a"))
	return w
}

func TestPreload_SendsPinsAndHoldsUntilConfirmed(t *testing.T) {
	w := newBusyWorld(t)
	w.request(version1)
	orders := w.decidePreload(version1, "b")
	if len(orders) != 1 || orders[0].Pins.Key() != fullDigest(version1) || !slices.Equal(orders[0].Evict, []string{"b"}) || len(taken[PreloadMeasured](w)) != 1 {
		t.Fatalf("orders: %+v", orders)
	}
	if w.report(w.l, "a"); !w.lastParked().NoPreload {
		t.Error("a report that crossed the order lets the engine repeat it")
	}
	w.tell(KeeperParking{Keeper: w.l.keeper(), Model: "a", Parking: gang.Parking{Slots: 1, Models: []gang.ParkedModel{{Model: version1, Loading: true}}}})
	if p := w.lastParked(); p.NoPreload || p.Loading != w.l.rec.LaneKeyOf(version1) {
		t.Errorf("the engine has %+v", p)
	}
}

func TestPreload_RefusalCorrectsTheEngine(t *testing.T) {
	for name, prepare := range map[string]func(parkWorld) string{
		"never requested": func(parkWorld) string { return version1 },
		"not on disk":     func(w parkWorld) string { w.request(version3); return version3 },
		"rolled back":     func(w parkWorld) string { w.cancel(w.request(version2)); w.request(version1); return version2 },
	} {
		w := newBusyWorld(t)
		if orders := w.decidePreload(prepare(w), ""); len(orders) > 0 || !w.lastParked().NoPreload {
			t.Errorf("%s: orders %+v, engine %+v", name, orders, w.lastParked())
		}
		if w.pass(preloadBackoff + time.Second); w.lastParked().NoPreload {
			t.Errorf("%s: the hold does not end", name)
		}
	}
}

func TestFreeCache_EvictsBeforeClosing(t *testing.T) {
	w := newParkWorld(t, modelSpec(version1), version2, "b")
	w.request(version3)
	w.until(2, "the download is urgent", func() bool { return w.core.caches.Tree().Prioritized(fullDigest(version3)) })
	full := func(assignment uint64) {
		w.tell(CacheReported{UUIDs: w.nodes[0].uuids, Report: weights.Report{CapacityBytes: 1 << 40, Copies: []weights.Copy{
			{Digest: fullDigest(version3), Assignment: assignment, Fault: weights.Fault{Code: weights.CacheFull}},
		}}})
	}
	full(1)
	if orders := taken[PreloadModel](w); len(orders) != 1 || !slices.Equal(orders[0].Evict, []string{version2}) || w.l.rec.State != gang.LaneIdle {
		t.Fatalf("orders %+v, lane %s", orders, w.l.rec.State)
	}
	w.report(w.l, version1, "b")
	if full(2); w.l.rec.State == gang.LaneIdle {
		t.Error("the lane still holds its active version")
	}
}

func TestRequestedVersions_Bounded(t *testing.T) {
	table := make(requestedVersions)
	add := func(seq int, model string) {
		_, version := gang.SplitModel(model)
		table.add(&entry{rec: gang.Record{Seq: uint64(seq)}, spec: &gang.Spec{Model: model, Derived: gang.Derived{Pins: gang.Pins{{Digest: version}}}}})
	}
	for i := range maxRequestedModels + 1 {
		add(i, fmt.Sprintf("m%d@%012d", i, i))
	}
	for i := range 2 * maxRequestedVersions {
		add(2*maxRequestedModels+i, fmt.Sprintf("m1@%012d", i))
	}
	if len(table) != maxRequestedModels || table["m0"] != nil || len(table["m1"]) != maxRequestedVersions {
		t.Errorf("%d models, %d versions of m1", len(table), len(table["m1"]))
	}
}
