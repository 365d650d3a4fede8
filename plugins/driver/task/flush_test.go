package task

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestUnflushedLane_IsLiveUntilASyncSucceeds(t *testing.T) {
	for program, want := range map[string][]string{"/bin/false": {"l-1"}, "/bin/true": nil} {
		state, bin := t.TempDir(), t.TempDir()
		t.Setenv("PATH", bin)
		if err := errors.Join(lane.MarkUnflushed(state, "l-1"), os.Symlink(program, bin+"/sync")); err != nil {
			t.Fatal(err)
		}
		err := New("", hclog.NewNullLogger()).flushEndedLanes(t.Context(), state)
		if got := liveOrUnflushedLanes(state); got == nil || !slices.Equal(got.Lanes, want) || (err != nil) != (want != nil) {
			t.Errorf("%s: the live lanes are %v (%v), want %v", program, got, err, want)
		}
	}
}
