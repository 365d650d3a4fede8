package agent

import (
	"runtime"
	"testing"
)

func TestGarbageIsCollectedByWhatLives(t *testing.T) {
	for _, c := range []struct {
		liveMiB, rootsMiB uint64
		percent           int
	}{{0, 0, 1200}, {10, 1, 1200}, {132, 8, 500}, {160, 8, 400}, {332, 68, 125}, {416, 10, 100}, {832, 0, 100}, {4000, 100, 100}} {
		if got := growthPercent(c.liveMiB<<20, c.rootsMiB<<20); got != c.percent {
			t.Errorf("with %d MiB that live, and %d of stacks, garbage is collected at %d %%, not %d", c.liveMiB, c.rootsMiB, got, c.percent)
		}
	}
}

func TestACollectionIsDueBeforeTheRuntimeBeginsOne(t *testing.T) {
	for _, c := range []struct {
		liveMiB, heapMiB, goalMiB uint64
		due                       bool
	}{{60, 70, 1200, false}, {60, 819, 1200, false}, {60, 820, 1200, true}, {60, 1300, 1200, true}, {60, 50, 1200, false}, {60, 70, 50, false}} {
		if got := due(c.liveMiB<<20, c.heapMiB<<20, c.goalMiB<<20); got != c.due {
			t.Errorf("with a heap of %d MiB, of which %d lived, and a goal of %d one is due: %t", c.heapMiB, c.liveMiB, c.goalMiB, got)
		}
	}
}

func TestAfterEachCollection(t *testing.T) {
	collected := make(chan struct{}, 1)
	afterEachCollection(t.Context(), func() {
		select {
		case collected <- struct{}{}:
		default:
		}
	})
	for range 3 {
		for told := false; !told; { // a collection that began before the last call returned does not count
			runtime.GC()
			select {
			case <-collected:
				told = true
			default:
			}
		}
	}
}
