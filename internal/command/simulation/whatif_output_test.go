package simulation

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/whatif"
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

func TestWhatIf_AnswerNamesTheBacklogThatItsWaitOmits(t *testing.T) {
	c := comparison{Replayed: whatif.Figures{Wait: report.Spread{Mean: 30}, Unfinished: 2}}
	got := c.answer(&whatif.Figures{Change: "1 fewer node", Wait: report.Spread{Mean: 90}, Unfinished: 50})
	const want = "With 1 fewer node, the mean wait would have been 1m30s instead of 30s. " +
		"Waits count only until now, when 48 more gangs would still be unfinished."
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
