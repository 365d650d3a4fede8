package gang

import (
	"strings"
	"testing"
)

func TestIsVolumeGrant(t *testing.T) {
	longest := strings.Repeat("a", 128)
	for text, want := range map[string]bool{"data": true, longest + ":rw": true, longest + "a": false, "": false, ".data": false} {
		if got := IsVolumeGrant(text); got != want {
			t.Errorf("IsVolumeGrant(%q) = %t", text, got)
		}
	}
}
