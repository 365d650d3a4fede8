package linkadapter

import (
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestDescribeExit_QuotesTheLastLine(t *testing.T) {
	for line, want := range map[string]string{"": "killed by signal 6", "double free": "killed by signal 6 (its last line: double free)"} {
		if got := describeExit(&linkpb.RankExit{Signal: 6, LastLine: line}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
