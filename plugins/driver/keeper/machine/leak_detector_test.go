package machine

import "testing"

func TestLeakDetector_AllowsPrivateCopies(t *testing.T) {
	var d leakDetector
	d.afterRun(1 << 30)
	d.setModelBytes(0, false)
	during := d.afterRun(5 << 30)
	d.setModelBytes(8<<30, true)
	parked := d.afterRun(9 << 30)
	leaked := d.afterRun(10 << 30)
	if during != "" || parked != "" || leaked == "" {
		t.Errorf("during a load: %q; with a parked model: %q; with a leak: %q", during, parked, leaked)
	}
}
