package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// restarted returns a gang whose second attempt is downloading the newer of its two checkpoints.
func (w *world) restarted() (*entry, []gang.Saved) {
	w.t.Helper()
	w.runSteps, w.slowPrefetch = 1000, true
	g := w.core.gangs.get(w.submit(saver("production", 16, 8)))
	w.until(2, "two checkpoints", func() bool { return len(g.rec.Saved) == gang.MaxSaved })
	w.tell(LaneJobRemoved{g.rec.Members[1].Lane})
	w.awaitPrefetch(g)
	return g, g.rec.Saved
}

// failPrefetch has member 0 report a failure, after checking what it was told to download.
func (w *world) failPrefetch(g *entry, want gang.Saved, damaged bool) {
	w.t.Helper()
	if w.awaitPrefetch(g); *g.resumed != want || g.rec.Failures != 0 {
		w.t.Fatalf("attempt %d resumes from %+v after %d failures, want %+v", g.rec.Attempt, g.resumed, g.rec.Failures, want)
	}
	w.tell(KeeperPrefetched{Keeper: g.lanes[0].keeper(), Run: g.run(), Err: "no such object", Unusable: true, Damaged: damaged})
}

// awaitRotation waits until the next attempt has replaced both checkpoints in the record.
func (w *world) awaitRotation(g *entry) {
	w.t.Helper()
	w.slowPrefetch = false
	w.until(2, "two new checkpoints", func() bool { return len(g.rec.Saved) == 2 && g.rec.Saved[1].Attempt > 1 })
}

func TestRestore_DamageNeedsConfirmation(t *testing.T) {
	for name, c := range map[string]struct {
		leader        error
		reports, from int
		failure       failure.Kind
	}{
		"intact":       {nil, 3, 0, failure.CheckpointUnreadable},
		"unverifiable": {errors.New("connection refused"), 3, 0, failure.CheckpointUnreadable},
		"damaged":      {ErrCheckpointDamaged, 1, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := ready(t, 44, 2, 2)
			g, saved := w.restarted()
			w.verifyErr = c.leader
			for range c.reports {
				w.failPrefetch(g, saved[0], true)
			}
			w.awaitRotation(g)
			last := g.rec.Attempts[len(g.rec.Attempts)-1]
			if *g.resumed != saved[c.from] || last.Failure != string(c.failure) || (len(g.rec.Avoid) > 0) != (c.failure != "") {
				t.Errorf("resumed from %+v of %+v: %+v", g.resumed, saved, g.rec)
			}
		})
	}
}

func TestRestore_RejectedOnce(t *testing.T) {
	w := ready(t, 44, 2, 2)
	g, saved := w.restarted()
	for _, l := range g.lanes {
		w.tell(KeeperPrefetched{Keeper: l.keeper(), Run: g.run()})
	}
	run, lanes := g.run(), g.lanes
	w.tell(KeeperError{Keeper: lanes[0].keeper(), Run: run, Class: ClassPeerLost, Retryable: true})
	for rank := range 2 { // ranks of one attempt are one opinion
		w.tell(KeeperError{Keeper: lanes[1].keeper(), Run: run, Rank: 8 + rank, Class: ClassBadCheckpoint})
	}
	if g.rec.Failures != 0 || !slices.Equal(g.rec.Avoid, []string{lanes[1].rec.Node}) {
		t.Errorf("record = %+v", g.rec)
	}
	if w.awaitRotation(g); *g.resumed != saved[0] || len(w.saved[g.rec.ID]) != gang.MaxSaved {
		t.Errorf("resumed from %+v of %+v; stored: %+v", g.resumed, saved, w.saved)
	}
}

func TestRestore_RejectedCheckpointsStayStored(t *testing.T) {
	w := ready(t, 44, 2, 2)
	g, saved := w.restarted()
	for _, s := range saved {
		w.failPrefetch(g, s, false)
		w.failPrefetch(g, s, false)
	}
	w.awaitRotation(g)
	if stored := w.saved[g.rec.ID]; g.resumed != nil || !slices.Equal(stored[gang.MaxSaved:], saved) {
		t.Errorf("resumed from %+v; stored: %+v, want also %+v", g.resumed, stored, saved)
	}
	w.tell(CancelRequest{ID: g.rec.ID, Reply: 900})
	w.until(2, "all are deleted", func() bool { return len(w.saved) == 0 })
}

func TestRestore_FailedGangRetainsRejectedCheckpoints(t *testing.T) {
	w := ready(t, 44, 2, 2)
	g, saved := w.restarted()
	for _, s := range saved {
		w.failPrefetch(g, s, false)
		w.failPrefetch(g, s, false)
	}
	w.until(2, "a fresh start", func() bool { return g.rec.State == gang.Launching && g.lanes[0].reached >= partAccepted })
	w.tell(KeeperError{Keeper: g.lanes[0].keeper(), Run: g.run(), Class: "internal"})
	w.until(2, "failure", func() bool { return g.rec.State == gang.Failed })
	if g.rec.RetainedUntil == 0 || !slices.Equal(g.rec.Saved, saved) {
		t.Errorf("retained %+v until %d, want %+v", g.rec.Saved, g.rec.RetainedUntil, saved)
	}
}

// The stored record of a running gang lacks its latest checkpoints.
func TestRestore_WaitsForListingAfterFailover(t *testing.T) {
	w := ready(t, 44, 2, 2)
	w.runSteps = 1000
	id, keepers := w.running(2, saver("production", 16, 8))
	w.until(2, "two checkpoints", func() bool { return len(w.saved[id]) == gang.MaxSaved })
	w.storeDown = true
	for failovers := range 2 {
		w.restart(2)
		w.until(2, "a new leader", w.core.deciding)
		if failovers == 0 {
			w.tell(LaneJobRemoved{keepers[1].lane})
		}
		later := w.now.Add(time.Minute)
		w.until(2, "a minute has passed", func() bool { return w.now.After(later) })
		if g := w.core.gangs.get(id); g.rec.Attempt != 1 || w.core.View().storeWaitDetail(g) == "" {
			t.Fatalf("record = %+v", g.rec)
		}
	}
	g, newest := w.core.gangs.get(id), w.saved[id][0]
	w.storeDown = false
	if w.awaitRotation(g); g.resumed == nil || *g.resumed != newest {
		t.Errorf("resumed from %+v, want %+v", g.resumed, newest)
	}
}
