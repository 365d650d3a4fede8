package keeper

import (
	"strings"
	"testing"
)

func TestLogger_IndentsContinuationLines(t *testing.T) {
	var out strings.Builder
	newLogger(&out).Info("rank 0 failed:\npanic: in the program")
	if want := "keeper: rank 0 failed:\n  panic: in the program\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want it to end with %q", out.String(), want)
	}
}
