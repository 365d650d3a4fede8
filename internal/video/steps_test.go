package video

import "testing"

func TestAFinishedVideoKeepsItsStepsAfterARestart(t *testing.T) {
	w := newWorld(t)
	w.steps = 7
	id := w.mustCreate(request("a", "1", nil))
	w.becomes(id, Succeeded)
	w.begin()
	if v, err := w.desk.View(id); err != nil || v.Step != 7 || v.Steps != 7 {
		t.Errorf("step %d of %d, error %v", v.Step, v.Steps, err)
	}
}
