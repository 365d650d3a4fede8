package ganginfo

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestRedacted_NamesNoHiddenGang(t *testing.T) {
	full := WaitReason{Code: client.WaitVictims, BlockedBy: "theirs-1", Victims: []gang.ID{"theirs-2", "ours"}}
	got := full.Redacted(func(id gang.ID) bool { return id != "ours" })
	if text := got.String(); !slices.Equal(got.Gangs(), []gang.ID{"ours"}) || strings.Contains(text, "theirs") || !strings.Contains(text, "ours") {
		t.Errorf("the redacted reason names %v and reads %q, want only the gang ours", got.Gangs(), text)
	}
	if !slices.Equal(full.Gangs(), []gang.ID{"theirs-2", "ours", "theirs-1"}) {
		t.Errorf("the original changed to %v", full.Gangs())
	}
}

func TestWaitReason_NamesTheBlockerOfALongWait(t *testing.T) {
	for startsIn, want := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		r := WaitReason{StartsInMillis: startsIn.Milliseconds(), Blocker: Blocker{ID: "train", Protection: ProtectedPinned, Explanation: "is not preemptible", EndsInMillis: 3_600_000}}
		if strings.Contains(r.String(), "train, which is not preemptible") != want {
			t.Errorf("with a start in %v, the reason is %q; want the blocker named only for a long wait", startsIn, r)
		}
	}
}

func TestWaitReason_MarksAStartThatRestsOnAGuessedEnd(t *testing.T) {
	const minute = 60_000
	for name, c := range map[string]struct {
		blocker Blocker
		guess   bool
	}{
		"a blocker that never yields":          {Blocker{Guessed: true, EndsInMillis: 9 * minute}, true},
		"a guessed end before it has to yield": {Blocker{Guessed: true, EndsInMillis: 9 * minute, ForMillis: 14 * minute}, true},
		"a guessed end after it has to yield":  {Blocker{Guessed: true, EndsInMillis: 20 * minute, ForMillis: 9 * minute}, false},
		"its owner's estimate":                 {Blocker{EndsInMillis: 9 * minute, ForMillis: 14 * minute}, false},
	} {
		text := WaitReason{StartsInMillis: 9 * minute, Blocker: c.blocker}.String()
		if strings.Contains(text, "a guess") != c.guess {
			t.Errorf("%s: the reason is %q; want it marked as a guess: %t", name, text, c.guess)
		}
	}
}
