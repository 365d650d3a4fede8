package command

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

func TestSubmitOffersOnlyARetainedCheckpoint(t *testing.T) {
	saved := []client.SavedCheckpoint{{}}
	for name, c := range map[string]struct {
		checkpoints []client.SavedCheckpoint
		until       int64
		want        bool
	}{
		"retained":    {saved, 3000, true},
		"expired":     {saved, 1000, false},
		"never saved": {nil, 3000, false},
	} {
		var out strings.Builder
		f := follower{t: &terminal{out: &out, now: func() time.Time { return time.UnixMilli(2000) }}}
		f.conclude(client.Gang{ID: "train-3o0im9bc", State: client.Failed, Checkpoints: c.checkpoints, RetainedUntil: c.until})
		if got := strings.Contains(out.String(), "gangd rerun -resume train-3o0im9bc"); got != c.want {
			t.Errorf("%s: offered = %t in:\n%s", name, got, &out)
		}
	}
}
