package machine

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
)

// parkingChecker verifies each action against what the simulated ranks hold.
type parkingChecker struct {
	*parkingLane
	// chargedBytes maps a model's ID to the memory that the model may occupy until it is closed.
	chargedBytes map[int]int64
	// awaitedModel is the model of the Switch order that has no response yet.
	awaitedModel string
}

func (c *parkingChecker) check(a Action) {
	switch a := a.(type) {
	case BeginSwitch:
		c.awaitedModel = a.Run.Model
	case MeasureModel:
		c.chargedBytes[a.ID] = min(c.chargedBytes[a.ID], c.sizes[c.open[a.ID]])
	case CloseModel:
		if _, held := c.loads[a.ID]; held {
			c.t.Fatalf("model %d is closed while the ranks hold it", a.ID)
		}
		delete(c.chargedBytes, a.ID)
	case Broadcast:
		c.checkOrder(a.Message)
	case Dispatch:
		load := c.loads[c.activeID]
		if keyOf(a.Run.Model, a.Run.Pins) != (modelset.Key{Ref: load.Model.Name, Version: load.Model.Version}) || a.Model != load.Model.Name+load.Model.Version {
			c.t.Fatalf("%v runs with digest %q on %+v", a.Run, a.Model, load)
		}
	case Report:
		if ready := a.GetReady(); ready != nil && c.awaitedModel != "" && ready.Model != c.awaitedModel {
			c.t.Fatalf("the switch to %s is answered with %v", c.awaitedModel, ready)
		}
		if a.GetReady() != nil || a.GetSwitchFailed() != nil {
			c.awaitedModel = ""
		}
	case Terminate:
		if c.awaitedModel != "" || c.reports[len(c.reports)-1].GetSwitchFailed() == nil {
			c.t.Fatalf("the lane closes without a failed switch: %v", c.trace)
		}
	}
}

func (c *parkingChecker) checkOrder(order runner.Message) {
	busy := c.m.State() == linkpb.LaneState_LANE_STATE_BUSY
	switch o := order.(type) {
	case runner.Load:
		c.chargedBytes[o.ID] = o.MaxBytes
		var total int64
		for _, bytes := range c.chargedBytes {
			total += bytes
		}
		if total > testBudget || o.MaxBytes < 0 || o.MaxBytes == 0 && len(c.chargedBytes) > 1 || busy && !o.Background {
			c.t.Fatalf("load %+v violates the budget or interrupts a run; charged bytes: %v", o, c.chargedBytes)
		}
	case runner.Wake:
		if active, held := c.loads[c.activeID]; busy || held && active.MaxBytes == 0 {
			c.t.Fatalf("a wake is ordered while the lane is busy or the active model cannot be parked: %+v", active)
		}
	case runner.Evict:
		if c.awaitedModel == "" && o.ID == c.activeID {
			c.t.Fatalf("the active model is evicted outside a switch")
		}
	}
}

func TestParking_Invariants(t *testing.T) {
	models := rapid.SampledFrom([]string{"a", "b", "c", "d#1", "d#2", "b#missing", "big", "huge", "none"})
	rapid.Check(t, func(t *rapid.T) {
		l := newParkingLane(t)
		c := &parkingChecker{parkingLane: l, chargedBytes: map[int]int64{}}
		l.observe = c.check
		l.noBackground = rapid.IntRange(0, 9).Draw(t, "no background") == 9
		l.fileBytes["d"] = rapid.Int64Range(0, 2*testBudget).Draw(t, "file size")
		l.start("a")
		finish := func(uint64) {}
		for range rapid.IntRange(0, 300).Draw(t, "steps") {
			switch step := rapid.IntRange(0, 29).Draw(t, "step"); step {
			case 20, 21:
				l.orderSwitch(models.Draw(t, "model"), rapid.SliceOfN(models, 0, 4).Draw(t, "ranking")...)
			case 22:
				l.preload(models.Draw(t, "model"), models.Draw(t, "evict"))
			case 23:
				if l.m.status.run == nil {
					finish = l.run(models.Draw(t, "model"))
				}
			case 24, 25:
				finish(0)
			case 26:
				l.apply(MemorySampled{rapid.Int64Range(-40, 4*testBudget).Draw(t, "headroom")})
			case 27:
				l.wakeFailures[models.Draw(t, "model")]++
			case 28:
				l.wait(20 * time.Second)
			case 29:
				if id := rapid.IntRange(1, 9).Draw(t, "id"); id != l.activeID || c.awaitedModel != "" {
					l.apply(ModelDiscarded{id, ErrPinUnusable})
				}
			default:
				l.deliver(step % len(l.queues))
			}
		}
		l.settle()
		if c.awaitedModel != "" {
			t.Fatalf("the switch to %s got no response: %v", c.awaitedModel, l.trace)
		}
		if p := l.m.parking.lastReport.GetParking(); l.m.closer.details == nil && (len(l.open) != len(p.Models)+1 || len(l.loads) != len(l.open)) {
			t.Fatalf("%v are open and %v loaded, but the report is %v", l.open, l.loads, p)
		}
	})
}
