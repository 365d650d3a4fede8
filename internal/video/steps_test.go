package video

import "testing"

func TestAFinishedVideoKeepsItsStepsAfterARestart(t *testing.T) {
	w := newWorld(t)
	w.steps = 7
	id := w.mustCreate(request("a", "1", nil))
	w.runUntil(id, Succeeded)
	w.restart()
	if v, err := w.machine.View(id); err != nil || v.Step != 7 || v.Steps != 7 {
		t.Errorf("step %d of %d, error %v", v.Step, v.Steps, err)
	}
}
