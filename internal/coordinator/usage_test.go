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
	if half := before.UnchargedMillis / 2; len(after.Rows) != 1 || after.Rows[0].GPUMillis != half || after.UnchargedMillis != half {
		t.Errorf("before: %+v, after: %+v", before, after)
	}
}
