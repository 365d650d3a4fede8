package strays

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestStopCommand_OmitsUnsafeJobIDs(t *testing.T) {
	if got := stopCommand([]gang.LaneID{"abc123-0", "';reboot;'-0"}); strings.Contains(got, "reboot") || !strings.Contains(got, "abc123-") {
		t.Errorf("stopCommand() = %s, want the valid prefix and no text of the malicious ID", got)
	}
}
