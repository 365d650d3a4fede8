package gang

import "testing"

func TestInstallation_StampsLanes(t *testing.T) {
	ours := SealKey("one").Installation()
	theirs := SealKey("two").Installation()
	if lane := ours.LaneID("a-1", Fence{1, 1}, 1, 0); lane.Installation() != ours || ours == theirs {
		t.Errorf("lane %s of installation %s, beside %s", lane, ours, theirs)
	}
	if stamp := LaneID("0123456789abcdef").Installation(); stamp != "" {
		t.Errorf("a released lane has the stamp %q", stamp)
	}
}

// A change would disown the lanes of every running installation.
func TestInstallation_IsStable(t *testing.T) {
	if got := SealKey("secret").Installation(); got != "hghb6f" {
		t.Errorf("got %q", got)
	}
}
