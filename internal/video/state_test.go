package video

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestState_Transitions(t *testing.T) {
	legal := map[State]string{
		Queued:     "moderating failed cancelled expired",
		Moderating: "scheduled failed cancelled rejected expired",
		Scheduled:  "running failed cancelled expired",
		Running:    "scheduled validating failed cancelled expired",
		Validating: "scheduled publishing failed cancelled rejected expired",
		Publishing: "succeeded failed cancelled",
		Succeeded:  "",
		Failed:     "",
		Cancelled:  "",
		Rejected:   "",
		Expired:    "",
	}
	if len(Transitions()) != len(legal) {
		t.Errorf("the table has %d states, want %d", len(Transitions()), len(legal))
	}
	for from, ends := range legal {
		if from.Terminal() != (ends == "") {
			t.Errorf("%s.Terminal() = %t, want the opposite", from, from.Terminal())
		}
		for to := range legal {
			got, err := from.Next(to)
			if slices.Contains(strings.Fields(ends), string(to)) {
				if err != nil || got != to {
					t.Errorf("%s to %s = %s, %v; want it legal", from, to, got, err)
				}
			} else if !errors.Is(err, gang.ErrIllegalTransition) || got != from {
				t.Errorf("%s to %s = %s, %v; want it refused, and the old state", from, to, got, err)
			}
		}
	}
}

// Cancellation, expiry and failure are legal in every state before Publishing.
func TestState_CanAbortUntilPublishing(t *testing.T) {
	for _, row := range Transitions() {
		if row.From.Terminal() || row.From == Publishing {
			continue
		}
		for _, end := range []State{Cancelled, Expired, Failed} {
			if _, err := row.From.Next(end); err != nil {
				t.Error(err)
			}
		}
	}
}
