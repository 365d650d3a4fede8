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
			w.stream(w.kinds("a", "production", w.gpus(), false, 1, 2, 4, 8, 16, 24, w.gpus()), rapid.SampledFrom([]float64{0.3, 0.6, 1.1}).Draw(t, "load"))
		}
		w.addTenant(scheduler.Tenant{Name: "a", Weight: 1})
		p := reservationChecker{starts: make(map[gang.ID]time.Duration), position: make(map[gang.ID]int)}
		return w.simulate(p.observe)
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

func (p *reservationChecker) observe(r Record) error {
	if r.At > p.at {
		p.at = r.At
		p.first = len(p.position)
	}
	switch f := r.Fact.(type) {
	case Submitted:
		p.position[r.Gang] = len(p.position)
	case Reserved:
		return p.moves(r.Gang, time.Duration(f.Start))
	case Started:
		err := p.moves(r.Gang, r.At)
		delete(p.starts, r.Gang)
		return err
	}
	return nil
}

func (p *reservationChecker) moves(id gang.ID, to time.Duration) error {
	position := p.position[id]
	previous, before := p.starts[id]
	p.starts[id] = to
	if before && to > previous && p.first >= position {
		return fmt.Errorf("%s was to start at %s, and at %s it is to at %s, though nothing changed for those before it", id, previous, p.at, to)
	}
	p.first = min(p.first, position)
	return nil
}
