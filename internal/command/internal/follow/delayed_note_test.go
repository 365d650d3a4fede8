package follow

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/view"
)

func TestMemberZeroNote_ShownOnceIfWorkersRemain(t *testing.T) {
	waiting := client.Gang{Spec: &client.Spec{}, Lanes: []client.MemberStatus{{Done: true}, {}}}
	for name, c := range map[string]struct {
		then client.Gang
		want int
	}{
		"workers remain":     {waiting, 1},
		"workers end too":    {client.Gang{Spec: waiting.Spec, Lanes: make([]client.MemberStatus, 2)}, 0},
		"ends with member 0": {client.Gang{Spec: &client.Spec{EndWithMemberZero: true}, Lanes: waiting.Lanes}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			shown := make(chan string, 3)
			note := delayedNote{show: func(text string) { shown <- text }}
			note.set(view.MemberZeroNote(waiting))
			for range 2 {
				note.set(view.MemberZeroNote(c.then))
				time.Sleep(2 * noteDelay)
			}
			if len(shown) != c.want {
				t.Errorf("%s: %d notes, want %d", name, len(shown), c.want)
			}
		})
	}
}
