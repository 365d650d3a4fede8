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
	}{
		"intact":       {nil, 3, 0},
		"unverifiable": {errors.New("connection refused"), 3, 0},
		"damaged":      {ErrCheckpointDamaged, 1, 1},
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
			if *g.resumed != saved[c.from] || last.Failure != string(failure.CheckpointUnreadable) {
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

func TestRestore_OneNodeCannotConfirmItsRejection(t *testing.T) {
	w := ready(t, 44, 3, 3)
	g, saved := w.restarted()
	w.runSteps = 100_000
	other, _ := w.running(3, simSpec(8, 8)) // on the only other node
	faulty := g.lanes[0].rec.Node
	for range 3 {
		w.awaitPrefetch(g)
		l := g.lanes[slices.IndexFunc(g.lanes, func(l *lane) bool { return l.rec.Node == faulty })]
		w.tell(KeeperPrefetched{Keeper: l.keeper(), Run: g.run(), Err: "another model", Unusable: true})
	}
	w.tell(CancelRequest{ID: other, Reply: 900})
	if w.awaitRotation(g); *g.resumed != saved[0] || slices.Contains(nodesOf(g.rec.Members), faulty) {
		t.Errorf("resumed from %+v of %+v on %v", g.resumed, saved, g.rec.Members)
	}
}

func TestRestore_RejectedCheckpointsStayStored(t *testing.T) {
	for _, nodes := range []int{2, 3} { // without and with a spare one
		w := ready(t, 44, nodes, nodes)
		g, saved := w.restarted()
		for _, s := range saved {
			w.failPrefetch(g, s, false)
			w.failPrefetch(g, s, false)
		}
		w.slowPrefetch = false
		w.until(2, "a new checkpoint", func() bool { return len(g.rec.Saved) > 0 })
		if stored := w.saved[g.rec.ID]; g.resumed != nil || !slices.Equal(stored[1:], saved) {
			t.Errorf("resumed from %+v; stored: %+v, want also %+v", g.resumed, stored, saved)
		}
		g.rec.Rejected[0].RunMillis += time.Hour.Milliseconds()
		best := g.rec.Rejected[0].Saved
		w.until(2, "a commit is in flight", func() bool { return len(g.writing) > 0 })
		w.tell(KeeperError{Keeper: g.lanes[0].keeper(), Run: g.run(), Class: "internal"})
		w.until(2, "failure", func() bool { return g.rec.State == gang.Failed && g.rec.Unlisted == 0 })
		if g.rec.RetainedUntil == 0 || g.rec.Saved[0] != best {
			t.Errorf("retained %+v until %d, want %+v first", g.rec.Saved, g.rec.RetainedUntil, best)
		}
	}
}

func TestRestore_FallbackNeedsACapableKeeper(t *testing.T) {
	w := ready(t, 44, 2, 2)
	g, saved := w.restarted()
	g.verification, g.rec.Saved[1].Trees = checkpointVerification{of: saved[0], report: "bad sum"}, true
	g.lanes[1].capabilities = g.spec.RequiredCapabilities()
	if w.tell(SavedVerified{Run: g.run(), Err: ErrCheckpointDamaged}); g.failure != failure.NodeUnfit {
		t.Errorf("record = %+v", g.rec)
	}
}

func TestRestore_KeepsItsPlaceWhileVerified(t *testing.T) {
	w := ready(t, 44, 2, 2)
	g, saved := w.restarted()
	younger := w.submit(saver("production", 16, 8))
	w.failPrefetch(g, saved[0], true)
	if w.awaitRotation(g); w.core.gangs.get(younger).rec.Attempt != 0 {
		t.Error("a younger gang took its GPUs")
	}
}

// The stored record of a running gang lacks its latest checkpoints.
func TestRestore_ListingOutlastsOutageAndFailovers(t *testing.T) {
	for _, retryable := range []bool{true, false} {
		w := ready(t, 44, 2, 2)
		w.runSteps = 1000
		id, keepers := w.running(2, saver("production", 16, 8))
		w.until(2, "two checkpoints", func() bool { return len(w.saved[id]) == gang.MaxSaved })
		w.storeDown = true
		for failovers := range 2 {
			w.restart(2)
			w.until(2, "a new leader", w.core.deciding)
			if failovers == 0 {
				w.tell(KeeperError{Keeper: keepers[1].id(), Run: keepers[1].run, Class: "internal", Retryable: retryable})
			}
			later := w.now.Add(downloadOutageTimeout + time.Minute)
			w.until(2, "the outage has outlasted an attempt", func() bool { return w.now.After(later) })
		}
		g, newest := w.core.gangs.get(id), w.saved[id][0]
		if retryable && (g.rec.Failures != 1 || w.core.View().storeWaitDetail(g) == "") {
			t.Errorf("record = %+v", g.rec)
		}
		heir := &entry{rec: gang.Record{Tenant: g.rec.Tenant}, spec: new(resuming(id))}
		if err := w.core.checkpoints.inherit(heir); !retryable && !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("resume_from before the listing: %v", err)
		}
		w.storeDown = false
		w.until(2, "the record has the newest checkpoint", func() bool { return slices.Contains(g.rec.Saved, newest) })
		if !retryable {
			continue
		}
		if w.awaitRotation(g); g.resumed == nil || *g.resumed != newest {
			t.Errorf("resumed from %+v, want %+v", g.resumed, newest)
		}
	}
}
