package simtest

import (
	"flag"
	"testing"
	"time"
)

var pauseSeeds = flag.Uint64("drill.pauses", 20, "drill: number of seeds for pauses")

func (w *world) simulatePauses() string {
	return w.catchViolation(func() {
		w.users.extraSteps = 30
		for range 10 {
			w.runWorkload(1, 0)
			w.users.saveAndStop()
			w.injectFault()
		}
		w.stopFaults()
		w.runUntilIdle(2 * time.Hour)
		w.checkEnds()
	})
}

func TestPausedGangs_Finish(t *testing.T) {
	if *seedFlag != 0 {
		replaySeed(t, (*world).simulatePauses)
		return
	}
	requests := 0
	for seed := uint64(1); seed <= *pauseSeeds; seed++ {
		w := newWorld(seed, mutation{})
		if violated := w.simulatePauses(); violated != "" {
			t.Fatalf("%s\n%.20000s\nreproduce it with -drill.seed=%d", violated, w.trace.tail(), seed)
		}
		requests += w.counts["last saves requested"]
	}
	t.Logf("%d requests", requests)
	if requests == 0 {
		t.Error("no gang was paused")
	}
}
