package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// restartWithCheckpoints runs a gang until it has two checkpoints, and restarts it. It returns the gang and its
// checkpoints while the second attempt is downloading the newer one.
func (w *world) restartWithCheckpoints() (*gangs.Gang, []gang.Saved) {
	w.t.Helper()
	w.runSteps = 1000
	w.slowPrefetch = true
	g := w.core.gangs.Get(w.submit(checkpointedSpec("production", 16, 8)))
	w.until(2, "two checkpoints", func() bool { return len(g.SavedCheckpoints()) == gang.MaxSaved })
	w.send(msg.LaneJobRemoved{Lane: g.Members()[1].Lane})
	w.awaitPrefetch(g)
	return g, g.SavedCheckpoints()
}

// failPrefetch checks which checkpoint the gang is downloading, and makes member 0 report a failure.
func (w *world) failPrefetch(g *gangs.Gang, want gang.Saved, damaged bool) {
	w.t.Helper()
	w.awaitPrefetch(g)
	if *g.ResumeCheckpoint() != want || g.Failures() != 0 {
		w.t.Fatalf("attempt %d resumes from %+v after %d failures, want %+v", g.Attempt(), g.ResumeCheckpoint(), g.Failures(), want)
	}
	w.send(msg.KeeperPrefetched{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Err: "no such object", CheckpointUnusable: true, CheckpointDamaged: damaged})
}

// awaitRotation waits until the next attempt has replaced both checkpoints in the record.
func (w *world) awaitRotation(g *gangs.Gang) {
	w.t.Helper()
	w.slowPrefetch = false
	w.until(2, "two new checkpoints", func() bool { return len(g.SavedCheckpoints()) == 2 && g.SavedCheckpoints()[1].Attempt > 1 })
}

func TestRestore_DamageNeedsConfirmation(t *testing.T) {
	for name, c := range map[string]struct {
		leader        error
		reports, from int
	}{
		"intact":       {nil, 3, 0},
		"unverifiable": {errors.New("connection refused"), 3, 0},
		"damaged":      {msg.ErrCheckpointDamaged, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 44, 2, 2)
			g, saved := w.restartWithCheckpoints()
			w.verifyErr = c.leader
			for range c.reports {
				w.failPrefetch(g, saved[0], true)
			}
			w.awaitRotation(g)
			last := g.Attempts()[len(g.Attempts())-1]
			if *g.ResumeCheckpoint() != saved[c.from] || last.Failure != string(failure.CheckpointUnreadable) {
				t.Errorf("resumed from %+v of %+v: %+v", g.ResumeCheckpoint(), saved, g.Record())
			}
		})
	}
}

func TestRestore_RejectedOnce(t *testing.T) {
	w := readyWorld(t, 44, 2, 2)
	g, saved := w.restartWithCheckpoints()
	for _, l := range g.Lanes() {
		w.send(msg.KeeperPrefetched{Keeper: l.Keeper(), Run: g.Run()})
	}
	run := g.Run()
	lanes := g.Lanes()
	w.send(msg.KeeperError{Keeper: lanes[0].Keeper(), Run: run, Class: msg.ClassPeerLost, Retryable: true})
	for rank := range 2 { // reports from one attempt count only once
		w.send(msg.KeeperError{Keeper: lanes[1].Keeper(), Run: run, Rank: 8 + rank, Class: msg.ClassBadCheckpoint})
	}
	if g.Failures() != 0 || !slices.Equal(g.AvoidedNodes(), []string{lanes[1].Node()}) {
		t.Errorf("record = %+v", g.Record())
	}
	w.awaitRotation(g)
	if *g.ResumeCheckpoint() != saved[0] || len(w.saved[g.ID()]) != gang.MaxSaved {
		t.Errorf("resumed from %+v of %+v; stored: %+v", g.ResumeCheckpoint(), saved, w.saved)
	}
}

func TestRestore_OneNodeCannotConfirmItsRejection(t *testing.T) {
	w := readyWorld(t, 44, 3, 3)
	g, saved := w.restartWithCheckpoints()
	w.runSteps = 100_000
	other, _ := w.startGang(3, simSpec(8, 8)) // occupies the only other node
	faulty := g.Lanes()[0].Node()
	for range 3 {
		w.awaitPrefetch(g)
		l := g.Lanes()[slices.IndexFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.Node() == faulty })]
		w.send(msg.KeeperPrefetched{Keeper: l.Keeper(), Run: g.Run(), Err: "another model", CheckpointUnusable: true})
	}
	w.send(msg.CancelRequest{ID: other, Reply: 900})
	w.awaitRotation(g)
	if *g.ResumeCheckpoint() != saved[0] || placedOn(g, faulty) {
		t.Errorf("resumed from %+v of %+v on %v", g.ResumeCheckpoint(), saved, g.Members())
	}
}

func TestRestore_RejectedCheckpointsStayStored(t *testing.T) {
	for _, nodes := range []int{2, 3} { // without and with a spare node
		w := readyWorld(t, 44, nodes, nodes)
		g, saved := w.restartWithCheckpoints()
		for _, s := range saved {
			w.failPrefetch(g, s, false)
			w.failPrefetch(g, s, false)
		}
		w.slowPrefetch = false
		w.until(2, "a new checkpoint", func() bool { return len(g.SavedCheckpoints()) > 0 })
		if stored := w.saved[g.ID()]; g.ResumeCheckpoint() != nil || !slices.Equal(stored[1:], saved) {
			t.Errorf("resumed from %+v; stored: %+v, want also %+v", g.ResumeCheckpoint(), stored, saved)
		}
		g.Record().Rejected[0].RunMillis += time.Hour.Milliseconds()
		best := g.Record().Rejected[0].Saved
		w.until(2, "a commit is in flight", func() bool { return w.saving[g.Run()].commit != nil })
		w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: "internal"})
		w.until(2, "failure", func() bool { return g.State() == gang.Failed && g.UnlistedAttempt() == 0 })
		if g.SavedCheckpoints()[0] != best {
			t.Errorf("retained %+v, want %+v first", g.SavedCheckpoints(), best)
		}
	}
}

func TestRestore_KeepsItsPlaceWhileVerified(t *testing.T) {
	w := readyWorld(t, 44, 2, 2)
	g, saved := w.restartWithCheckpoints()
	younger := w.submit(checkpointedSpec("production", 16, 8))
	w.failPrefetch(g, saved[0], true)
	w.awaitRotation(g)
	if w.core.gangs.Get(younger).Attempt() != 0 {
		t.Error("a younger gang took its GPUs")
	}
}

// The stored record of a running gang lacks its latest checkpoints, so a new leader must list them in the blob store.
func TestRestore_ListingOutlastsOutageAndFailovers(t *testing.T) {
	for _, retryable := range []bool{true, false} {
		w := readyWorld(t, 44, 2, 2)
		w.runSteps = 1000
		id, keepers := w.startGang(2, checkpointedSpec("production", 16, 8))
		w.until(2, "two checkpoints", func() bool { return len(w.saved[id]) == gang.MaxSaved })
		w.storeDown = true
		for failovers := range 2 {
			w.restart(2)
			w.until(2, "a new leader", w.core.step.Deciding)
			if failovers == 0 {
				w.send(msg.KeeperError{Keeper: keepers[1].id(), Run: keepers[1].run, Class: "internal", Retryable: retryable})
			}
			later := w.now.Add(downloadOutageTimeout + time.Minute)
			w.until(2, "the outage has outlasted an attempt", func() bool { return w.now.After(later) })
		}
		g := w.core.gangs.Get(id)
		newest := w.saved[id][0]
		if retryable && (g.Failures() != 1 || w.core.View().Gang(id).Code != client.WaitBlobStore) {
			t.Errorf("record = %+v", g.Record())
		}
		resumer := gangs.New(resumeSpec(id), w.core.gangs.NextSeq(w.now), w.now)
		if err := w.core.gangs.InheritCheckpoints(resumer, g); !retryable && !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("resume_from before the listing: %v", err)
		}
		w.storeDown = false
		w.until(2, "the record has the newest checkpoint", func() bool { return slices.Contains(g.SavedCheckpoints(), newest) })
		if !retryable {
			continue
		}
		w.awaitRotation(g)
		if g.ResumeCheckpoint() == nil || *g.ResumeCheckpoint() != newest {
			t.Errorf("resumed from %+v, want %+v", g.ResumeCheckpoint(), newest)
		}
	}
}
