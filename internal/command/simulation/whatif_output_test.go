package simulation

import (
	"strings"
	"testing"
)

func TestWarnings_RejectedGangsAreNoMismatch(t *testing.T) {
	c := comparison{Gangs: 100}
	c.Measured.Wait.Mean = 300
	c.Replayed.Wait.Mean = 300
	c.Replayed.Rejected = 2
	got := c.warnings(nil)
	if len(got) != 1 || !strings.Contains(got[0], "leaves out 2 gangs") {
		t.Errorf("got %q, want only the number of rejected gangs", got)
	}
}
