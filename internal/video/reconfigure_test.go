package video

import (
	"errors"
	"testing"
)

func (w *world) setLimits(l Limits) {
	w.cfg.Limits = map[string]Limits{"a": l}
	w.step(Reconfigure{w.cfg})
}

func TestReconfigure_AdmitsQueuedVideos(t *testing.T) {
	w := newWorld(t)
	w.setLimits(Limits{Active: 1})
	w.mustCreate(request("a", "1", nil))
	second := w.mustCreate(request("a", "2", nil))
	w.requireState(second, Queued)
	w.setLimits(Limits{Active: 2})
	w.requireState(second, Moderating)
}

func TestReconfigure_DoesNotRefillTheRateLimit(t *testing.T) {
	w := newWorld(t)
	w.setLimits(Limits{PerMinute: 1})
	w.mustCreate(request("a", "1", nil))
	w.setLimits(Limits{PerMinute: 2})
	w.mustCreate(request("a", "2", nil))
	for _, perMinute := range []int{2, 1} {
		w.setLimits(Limits{PerMinute: perMinute})
		if resp, _ := w.create(request("a", "3", nil)); !errors.As(resp.Err, new(*LimitError)) {
			t.Errorf("per_minute = %d: the third request = %v, want a LimitError", perMinute, resp.Err)
		}
	}
	w.setLimits(Limits{})
	w.mustCreate(request("a", "3", nil))
}
