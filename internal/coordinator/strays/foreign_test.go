package strays

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestStopCommand_QuotesNoJobID(t *testing.T) {
	if got := stopCommand([]gang.LaneID{"abc123-0", "';reboot;'-0"}); strings.Contains(got, "reboot") || !strings.Contains(got, "abc123-") {
		t.Error(got)
	}
}
