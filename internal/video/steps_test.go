package video

import "testing"

func TestView_KeepsStepCountsAfterRestart(t *testing.T) {
	w := newWorld(t)
	w.steps = 7
	id := w.mustCreate(request("a", "1", nil))
	w.runUntil(id, Succeeded)
	w.restart()
	if v, err := w.machine.View(id); err != nil || v.Step != 7 || v.Steps != 7 {
		t.Errorf("after a restart: step %d of %d, error %v; want 7 of 7", v.Step, v.Steps, err)
	}
}
