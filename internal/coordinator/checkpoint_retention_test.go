package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func (w *world) refusesResume(spec gang.Spec) bool {
	_, err := w.core.accept(SubmitRequest{Specs: []gang.Spec{spec}})
	return isRefusal(err, "resume_from")
}

func (w *world) jump(d time.Duration) {
	w.now = w.now.Add(d)
	w.tell(Tick{})
}

func TestRetainedCheckpointSurvivesFailoverAndExpires(t *testing.T) {
	w := ready(t, 1, 2, 2)
	id := w.failedWithCheckpoints().rec.ID
	w.restart(2)
	w.until(2, "a new leader", func() bool { return w.core.deciding() })
	w.jump(gang.DefaultRetain - time.Hour)
	stranger := resuming(id)
	stranger.Tenant = "stranger"
	if !w.refusesResume(stranger) {
		t.Error("another tenant can resume")
	}
	next := w.submit(resuming(id))
	w.until(2, "success", func() bool { return w.state(next) == gang.Succeeded })
	if w.counts["resumed"] != 2 || len(w.saved[id]) == 0 {
		t.Errorf("%d members resumed; stored: %v", w.counts["resumed"], w.saved)
	}
	if w.jump(time.Hour); !w.refusesResume(resuming(id)) {
		t.Error("an expired checkpoint can be resumed")
	}
	w.until(2, "deletion", func() bool { return len(w.saved) == 0 && !w.core.gangs.get(id).rec.Saves })
}

func TestExpiredCheckpointStaysWhileInUse(t *testing.T) {
	w := ready(t, 2, 2, 2)
	source := w.failedWithCheckpoints()
	w.running(2, simSpec(16, 8))
	queued := w.submit(resuming(source.rec.ID))
	if w.jump(2 * gang.DefaultRetain); source.rec.RetainedUntil == 0 {
		t.Fatal("a queued gang lost its checkpoint")
	}
	w.tell(CancelRequest{ID: queued, Reply: 900})
	w.until(2, "cancellation", func() bool { return !w.core.gangs.get(queued).rec.Saves })
	w.jump(retainedInterval)
	w.until(2, "deletion", func() bool { return len(w.saved) == 0 })
}

func TestRetentionLimitChargesTheLargestTenant(t *testing.T) {
	w := ready(t, 3, 1, 1)
	k := w.core.checkpoints
	gangs := make([]*entry, maxRetained+1)
	for i := range gangs {
		gangs[i] = &entry{rec: gang.Record{ID: gang.ID(fmt.Sprint("g", i)), Tenant: "large", RetainedUntil: gang.Millis(w.now.Add(time.Hour)) + int64(i)}}
		k.dropSaved(gangs[i])
	}
	gangs[0].rec.Tenant = "small"
	k.expireRetained(w.core.nodes.ClockError)
	if len(k.retained) != maxRetained || gangs[1].rec.RetainedUntil != 0 {
		t.Errorf("%d retained; the large tenant's oldest: %+v", len(k.retained), gangs[1].rec)
	}
}
