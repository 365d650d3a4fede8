package gang

import "testing"

func TestInstallation_PrefixesLaneIDs(t *testing.T) {
	ours := SealKey("one").Installation()
	theirs := SealKey("two").Installation()
	if lane := ours.LaneID("a-1", Fence{1, 1}, 1, 0); lane.Installation() != ours || ours == theirs {
		t.Errorf("lane %s should belong to installation %s, which should differ from %s", lane, ours, theirs)
	}
	if stamp := LaneID("0123456789abcdef").Installation(); stamp != "" {
		t.Errorf("Installation() of an earlier release's lane = %q, want none", stamp)
	}
}

// If the derivation changed, every running installation would no longer recognize its lanes.
func TestInstallation_IsStable(t *testing.T) {
	if got := SealKey("secret").Installation(); got != "hghb6f" {
		t.Errorf("Installation() = %q, want hghb6f", got)
	}
}
