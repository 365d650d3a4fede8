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
	// charged is what each model may occupy, until it is closed.
	charged map[int]int64
	// awaited is the model of the Switch that has no response yet.
	awaited string
}

func (c *parkingChecker) check(a Action) {
	switch a := a.(type) {
	case BeginSwitch:
		c.awaited = a.Run.Model
	case MeasureModel:
		c.charged[a.ID] = min(c.charged[a.ID], c.sizes[c.open[a.ID]])
	case CloseModel:
		if _, held := c.loads[a.ID]; held {
			c.t.Fatalf("model %d is closed while the ranks hold it", a.ID)
		}
		delete(c.charged, a.ID)
	case Broadcast:
		c.checkOrder(a.Message)
	case Dispatch:
		load := c.loads[c.onGPUs]
		if keyOf(a.Run.Model, a.Run.Pins) != (modelset.Key{Ref: load.Model.Name, Version: load.Model.Version}) || a.Model != load.Model.Name+load.Model.Version {
			c.t.Fatalf("%v runs with digest %q on %+v", a.Run, a.Model, load)
		}
	case Report:
		if ready := a.GetReady(); ready != nil && c.awaited != "" && ready.Model != c.awaited {
			c.t.Fatalf("the switch to %s is answered with %v", c.awaited, ready)
		}
		if a.GetReady() != nil || a.GetSwitchFailed() != nil {
			c.awaited = ""
		}
	case Terminate:
		if c.awaited != "" || c.reports[len(c.reports)-1].GetSwitchFailed() == nil {
			c.t.Fatalf("the lane closes without a failed switch: %v", c.words)
		}
	}
}

func (c *parkingChecker) checkOrder(order runner.Message) {
	busy := c.m.State() == linkpb.LaneState_LANE_STATE_BUSY
	switch o := order.(type) {
	case runner.Load:
		c.charged[o.ID] = o.MaxBytes
		var total int64
		for _, bytes := range c.charged {
			total += bytes
		}
		if total > testBudget || o.MaxBytes < 0 || o.MaxBytes == 0 && len(c.charged) > 1 || busy && !o.Background {
			c.t.Fatalf("%+v is ordered with %v charged", o, c.charged)
		}
	case runner.Wake:
		if active, held := c.loads[c.onGPUs]; busy || held && active.MaxBytes == 0 {
			c.t.Fatalf("a wake disturbs %+v", active)
		}
	case runner.Evict:
		if c.awaited == "" && o.ID == c.onGPUs {
			c.t.Fatalf("the active model is evicted outside a switch")
		}
	}
}

func TestParking_Invariants(t *testing.T) {
	models := rapid.SampledFrom([]string{"a", "b", "c", "d#1", "d#2", "b#missing", "big", "huge", "none"})
	rapid.Check(t, func(t *rapid.T) {
		l := newParkingLane(t)
		c := &parkingChecker{parkingLane: l, charged: map[int]int64{}}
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
				if id := rapid.IntRange(1, 9).Draw(t, "id"); id != l.onGPUs || c.awaited != "" {
					l.apply(ModelDiscarded{id, ErrPinUnusable})
				}
			default:
				l.deliver(step % len(l.queues))
			}
		}
		l.settle()
		if c.awaited != "" {
			t.Fatalf("the switch to %s has no answer: %v", c.awaited, l.words)
		}
		if p := l.m.parking.lastReport.GetParking(); l.m.closer.details == nil && (len(l.open) != len(p.Models)+1 || len(l.loads) != len(l.open)) {
			t.Fatalf("%v are open and %v loaded, but the report is %v", l.open, l.loads, p)
		}
	})
}
