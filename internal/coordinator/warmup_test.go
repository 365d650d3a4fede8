package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestWarmupGangsOpenLanesThatOtherGangsReuse(t *testing.T) {
	w := modelWorld(t, 3, scheduler.Model{Name: "ddim", MinWarm: 3})
	w.await(w.submit(simSpec(8, 8)), gang.Succeeded)
	w.failOver()
	warmup := w.core.View().MinWarm()["ddim"].Spec
	for ready := 1; ready < 3; ready++ {
		id := w.submit(warmup)
		if got := w.core.View().Warmth("ddim"); got != (Warmth{Ready: ready, Pending: 1}) {
			t.Fatalf("%+v, want %d ready and 1 pending", got, ready)
		}
		w.await(id, gang.Succeeded)
	}
	id := w.submit(simSpec(24, 8))
	if got := w.core.View().Warmth("ddim"); got != (Warmth{Ready: 3}) || !w.state(id).Placed() {
		t.Errorf("the gang is %s with lanes %+v, want it placed on 3 ready lanes", w.state(id), got)
	}
	w.await(id, gang.Succeeded)
}

func TestMinWarmDoesNotKeepTheLanesOfEveryVersion(t *testing.T) {
	w := modelWorld(t, 3, scheduler.Model{Name: "ddim", MinWarm: 1})
	for _, version := range []string{"ddim@aaaa", "ddim@bbbb"} {
		spec := simSpec(8, 8)
		spec.Model = version
		w.await(w.submit(spec), gang.Succeeded)
	}
	end := w.now.Add(2 * w.laneIdle)
	w.until(2, "lane_idle", func() bool { return w.now.After(end) })
	if old, next := w.core.View().Warmth("ddim@aaaa"), w.core.View().Warmth("ddim@bbbb"); old.Ready != 0 || next.Ready != 1 {
		t.Errorf("the old version has lanes %+v and the new one %+v, want only one of the new", old, next)
	}
}
