package replay

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// parking returns a recording that begins during a background load, and continues with a model switch and an eviction.
func parking(t *testing.T) []byte {
	rules := rules
	rules.Levels = []string{"spine", "leaf"}
	rules.Models = []scheduler.Model{{Name: "a", Load: time.Minute, Wake: time.Second}, {Name: "b", Load: time.Minute}, {Name: "c", Load: time.Minute}}
	of := func(model string) func(*scheduler.Gang) {
		return func(g *scheduler.Gang) {
			g.Spec.Model = model
			g.Spec.Template = "a"
		}
	}
	lane := gang.Member{Node: "n1", GPUs: []int{0, 1}}
	keyOfB := gang.LoadKey("b", "a")
	rec := &recorder{t: t, e: scheduler.New(rules), at: noon}
	rec.apply(time.Minute, twoGPUs("n1", "l0", nil), newSubmit("g", 1, "low", "t", 2, of("a")), scheduler.Parked{Place: lane, Slots: 1},
		newSubmit("h", 2, "low", "t", 2, of("b")))
	rec.startRecording(rules, rec.e.Snapshot())
	rec.apply(30*time.Second, scheduler.Parked{Place: lane, Slots: 1, Loading: keyOfB, NoPreload: true}, scheduler.Parked{Place: lane, Slots: 1, Models: []string{keyOfB}},
		scheduler.ModelWake{Model: keyOfB, Wake: 2 * time.Second}, scheduler.Release{Seat: scheduler.Seat{ID: "g", Attempt: 1}},
		newSubmit("i", 3, "low", "t", 2, of("c")))
	return rec.out.Bytes()
}
