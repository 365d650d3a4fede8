package video

import (
	"errors"
	"testing"
)

func (w *world) setLimits(l Limits) {
	w.cfg.Limits = map[string]Limits{"a": l}
	w.step(Reconfigure{w.cfg})
}

func TestReconfigureAdmitsQueuedVideos(t *testing.T) {
	w := newWorld(t)
	w.setLimits(Limits{Active: 1})
	w.mustCreate(request("a", "1", nil))
	second := w.mustCreate(request("a", "2", nil))
	w.requireState(second, Queued)
	w.setLimits(Limits{Active: 2})
	w.requireState(second, Moderating)
}

func TestReconfigureDoesNotRefillTheRateLimit(t *testing.T) {
	w := newWorld(t)
	w.setLimits(Limits{PerMinute: 1})
	w.mustCreate(request("a", "1", nil))
	w.setLimits(Limits{PerMinute: 2})
	w.mustCreate(request("a", "2", nil))
	for _, perMinute := range []int{2, 1} {
		w.setLimits(Limits{PerMinute: perMinute})
		if a, _ := w.create(request("a", "3", nil)); !errors.As(a.Err, new(*LimitError)) {
			t.Errorf("per_minute = %d: the third request gets %v", perMinute, a.Err)
		}
	}
	w.setLimits(Limits{})
	w.mustCreate(request("a", "3", nil))
}
