package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestManualQuarantine_KeepsTheGangRunningAndSurvivesFailover(t *testing.T) {
	w := readyWorld(t, 410, 2, 2)
	id := w.startLongRun(simSpec(8, 8))
	uuid := w.core.gangs.Get(id).Lanes()[0].UUIDs()[3]
	w.must(w.requestErr(msg.QuarantineRequest{UUID: uuid, Why: "fan noise", Reply: 901}))
	w.tickFor(2 * time.Second)
	w.restart(2)
	w.until(2, "the leader schedules", w.core.step.Deciding)
	if r := w.core.gangs.Get(id).Record(); r.State != gang.Running || r.Attempt != 1 {
		t.Errorf("the gang is %s in attempt %d: %s", r.State, r.Attempt, r.Why)
	}
	if got := w.core.View().Quarantines(); len(got) != 1 || !got[0].Manual || got[0].Why != "fan noise" {
		t.Fatalf("quarantines after failover: %+v", got)
	}

	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.until(2, "cancelled", func() bool { return w.state(id) == gang.Cancelled })
	if next := w.startLongRun(simSpec(8, 8)); slices.Contains(w.core.gangs.Get(next).Lanes()[0].UUIDs(), uuid) {
		t.Error("the next gang got the quarantined GPU")
	}
}

func TestManualQuarantine_RefusesAnUnknownGPU(t *testing.T) {
	w := readyWorld(t, 411, 1, 1)
	if err := w.requestErr(msg.QuarantineRequest{UUID: "GPU-none", Reply: 901}); !errors.As(err, new(*gang.RefusedError)) || len(w.quarantinedGPUs()) > 0 {
		t.Errorf("got %v, with %v quarantined", err, w.quarantinedGPUs())
	}
}
