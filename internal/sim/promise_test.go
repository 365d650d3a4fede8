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
func TestNobodyBehindMovesAStart(t *testing.T) {
	soak.Check(t, 100_000, func(t *rapid.T) int {
		w := newTown(t, rapid.IntRange(1, 6).Draw(t, "nodes"), 0)
		for range rapid.IntRange(1, 3).Draw(t, "streams") {
			w.stream(w.kinds("a", "production", w.gpus(), false, 1, 2, 4, 8, 16, 24, w.gpus()), rapid.SampledFrom([]float64{0.3, 0.6, 1.1}).Draw(t, "load"))
		}
		w.settle(scheduler.Tenant{Name: "a", Weight: 1})
		p := promises{told: make(map[gang.ID]time.Duration), place: make(map[gang.ID]int)}
		return w.play(p.take)
	})
}

// reservationChecker holds the reserved start and the arrival position of each pending gang.
type promises struct {
	told  map[gang.ID]time.Duration
	place map[gang.ID]int
	// at is the current instant, and first is the position of the first gang for which anything changed at that instant.
	at    time.Duration
	first int
}

func (p *promises) take(r Record) error {
	if r.At > p.at {
		p.at = r.At
		p.first = len(p.place)
	}
	switch f := r.Fact.(type) {
	case Submitted:
		p.place[r.Gang] = len(p.place)
	case Reserved:
		return p.moves(r.Gang, time.Duration(f.Start))
	case Started:
		err := p.moves(r.Gang, r.At)
		delete(p.told, r.Gang)
		return err
	}
	return nil
}

func (p *promises) moves(id gang.ID, to time.Duration) error {
	place := p.place[id]
	told, before := p.told[id]
	p.told[id] = to
	if before && to > told && p.first >= place {
		return fmt.Errorf("%s was to start at %s, and at %s it is to at %s, though nothing changed for those before it", id, told, p.at, to)
	}
	p.first = min(p.first, place)
	return nil
}
