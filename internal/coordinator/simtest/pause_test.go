package simtest

import (
	"flag"
	"testing"
	"time"
)

var pauseSeeds = flag.Uint64("drill.pauses", 20, "drill: number of seeds for pauses")

func (w *world) playPauses() string {
	return w.breaks(func() {
		w.users.longer = 30
		for range 10 {
			w.trouble(1, 0)
			w.users.saveAndStop()
			w.disturb()
		}
		w.calm()
		w.rest(2 * time.Hour)
		w.checkEnds()
	})
}

func TestPausedGangsFinish(t *testing.T) {
	if *again != 0 {
		playAgain(t, (*world).playPauses)
		return
	}
	requests := 0
	for seed := uint64(1); seed <= *pauseSeeds; seed++ {
		w := newWorld(seed, planted{})
		if broken := w.playPauses(); broken != "" {
			t.Fatalf("%s\n%.20000s\nreproduce it with -drill.seed=%d", broken, w.story.tail(), seed)
		}
		requests += w.counts["last saves requested"]
	}
	t.Logf("%d requests", requests)
	if requests == 0 {
		t.Error("no gang was paused")
	}
}
