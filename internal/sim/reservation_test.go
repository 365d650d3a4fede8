package sim

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// With true estimates and no failures, a gang's reservation moves later only at an instant at which an earlier gang
// starts or has its own reservation changed. Later gangs never move it. The first gang therefore starts at its
// reserved time or sooner.
func TestReservation_NotDelayedByLaterGangs(t *testing.T) {
	soak.Check(t, 100_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 6).Draw(t, "nodes"), 0)
		for range rapid.IntRange(1, 3).Draw(t, "streams") {
			w.addStream(w.drawKinds("a", "production", w.gpus(), false, 1, 2, 4, 8, 16, 24, w.gpus()), rapid.SampledFrom([]float64{0.3, 0.6, 1.1}).Draw(t, "load"))
		}
		w.addTenant(scheduler.Tenant{Name: "a", Weight: 1})
		c := reservationChecker{starts: make(map[gang.ID]time.Duration), position: make(map[gang.ID]int)}
		return w.simulate(c.observe)
	})
}

// reservationChecker holds the reserved start and the arrival position of each pending gang.
type reservationChecker struct {
	starts   map[gang.ID]time.Duration
	position map[gang.ID]int
	// at is the current instant, and first is the position of the first gang for which anything changed at that instant.
	at    time.Duration
	first int
}

func (c *reservationChecker) observe(r Record) error {
	if r.At > c.at {
		c.at = r.At
		c.first = len(c.position)
	}
	switch f := r.Fact.(type) {
	case Submitted:
		c.position[r.Gang] = len(c.position)
	case Reserved:
		return c.checkMove(r.Gang, time.Duration(f.Start))
	case Started:
		err := c.checkMove(r.Gang, r.At)
		delete(c.starts, r.Gang)
		return err
	}
	return nil
}

func (c *reservationChecker) checkMove(id gang.ID, to time.Duration) error {
	position := c.position[id]
	previous, hadReservation := c.starts[id]
	c.starts[id] = to
	if hadReservation && to > previous && c.first >= position {
		return fmt.Errorf("gang %s was reserved for %s; at %s that moved to %s, although nothing changed for the gangs before it", id, previous, c.at, to)
	}
	c.first = min(c.first, position)
	return nil
}
