package coordinator

import (
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestCost_KeepsThePriceAtPlacement(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	w.addNodes("demand", 1)
	id := w.submit(simSpec(4, 4))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	w.now = w.now.Add(time.Second)
	w.capacity.Pools[0].Price *= 2
	w.restart(2)
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	w.restart(2)
	report, err := w.core.View().Usage().Report(ganginfo.UsageQuery{ByTenant: true, ByTier: true, ByModel: true})
	w.must(err)
	row := report.Rows[0]
	millis := w.core.gangs.Get(id).Record().GPUMillis
	cost := float64(millis) / 3_600_000 * onDemandPool().Price / 8
	if row.UsageKey != (gang.UsageKey{Tenant: "default", Tier: "production", Model: "ddim"}) || row.GPUMillis != millis || math.Abs(float64(row.CostMicros)-cost*1e6) > 1 {
		t.Errorf("%+v, want %d GPU-ms for %g", report, millis, cost)
	}
}

func TestUsage_CountsAMemberThatFinishesEarlyOnce(t *testing.T) {
	w, id, _ := runningOnClass(t, "demand")
	w.now = w.now.Add(time.Second)
	w.send(msg.Tick{})
	before, err := w.core.View().Usage().Report(ganginfo.UsageQuery{})
	w.must(err)
	g := w.core.gangs.Get(id)
	w.core.freeFinishedMember(g, g.Lanes()[1])
	after, err := w.core.View().Usage().Report(ganginfo.UsageQuery{})
	w.must(err)
	all := before.Rows[0].GPUMillis
	if before.Rows[0].UnchargedMillis != all || after.Rows[0].GPUMillis != all || after.Rows[0].UnchargedMillis != all/2 {
		t.Errorf("before: %+v, after: %+v", before, after)
	}
}

// totalUsage returns the usage of all gangs.
func (w *world) totalUsage() ganginfo.UsageTotals {
	report, err := w.core.View().Usage().Report(ganginfo.UsageQuery{})
	w.must(err)
	return report.Rows[0].UsageTotals
}

// A running gang's time is in the report as work. It becomes lost if the gang fails, but not if it is cancelled.
func TestUsage_OfARunningGang(t *testing.T) {
	for _, outcome := range []gang.State{gang.Failed, gang.Cancelled} {
		w := readyWorld(t, 30, 2, 2)
		id := w.submit(simSpec(16, 8))
		w.until(2, "running", func() bool { return w.state(id) == gang.Running })
		times := w.core.gangs.Get(id).Times()
		w.now = w.now.Add(2 * time.Second)
		w.send(msg.Tick{})
		work := 16 * (gang.Millis(w.now) - times.Started)
		loading := 16 * (times.Started - times.Decided)
		want := ganginfo.UsageTotals{GPUMillis: work + loading, UnchargedMillis: work + loading, WorkMillis: work, LoadingMillis: loading}
		if got := w.totalUsage(); got != want {
			t.Errorf("the running gang has %+v, want %+v", got, want)
		}

		w.transition(func() { w.core.stopper.stop(w.core.gangs.Get(id), gang.Stopping, outcome, "the test stops it", nil) })
		w.restart(2)
		w.until(2, "the end", func() bool { return w.state(id) == outcome && !w.core.lanes.Uncharged(id) })
		lost := map[gang.State]int64{gang.Failed: work}[outcome]
		if _, metrics := w.core.View().Goodput(); math.Round(metrics.Lost*1000) != float64(lost) {
			t.Errorf("%s: the metrics have lost %g GPU-seconds, want %d ms", outcome, metrics.Lost, lost)
		}
		w.restart(2)
		if got := w.totalUsage(); got.WorkMillis != work || got.LostMillis != lost || got.UnchargedMillis != 0 {
			t.Errorf("%s: got %+v, want %d ms of work, and %d lost", outcome, got, work, lost)
		}
	}
}
