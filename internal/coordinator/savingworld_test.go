package coordinator

import (
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
)

// simSaving is a simulated keeper's checkpoint state.
type simSaving struct {
	step   int  // the step that the ranks must save, or 0
	hold   bool // the ranks must wait at that step
	resume *gang.Saved
}

// orderedSave is a checkpoint in progress, as the core's orders show it. It is zero if there is none.
type orderedSave struct {
	step   int
	hold   bool
	commit *gang.Saved // nil until the commit is ordered
}

// trackSave updates w.saving from an action or an input.
func (w *world) trackSave(message any) {
	switch m := message.(type) {
	case msg.SaveRun:
		w.saving[m.Run] = orderedSave{step: m.Step, hold: m.Hold}
	case msg.CommitRun:
		s := w.saving[m.Run]
		s.commit = &m.Saved
		w.saving[m.Run] = s
	case msg.KeeperCommitted:
		if w.saving[m.Run].step == m.Step {
			delete(w.saving, m.Run)
		}
	}
}

// handleSaveOrder simulates a keeper receiving an order to save.
func (w *world) handleSaveOrder(k *simKeeper, a msg.SaveRun) {
	if k.state != msg.KeeperBusy || k.run != a.Run || k.hung {
		return
	}
	if w.onSave != nil {
		w.onSave(k, a)
		return
	}
	if w.noProtocol {
		w.saveOnSignal(k, a)
		return
	}
	if a.Step <= k.steps && a.Step != k.saving.step {
		k.saving.step = 0
		k.saving.hold = false
		w.post(string(k.lane), msg.KeeperMissed{Keeper: k.id(), Run: k.run, Done: k.steps})
		return
	}
	k.saving.step = a.Step
	k.saving.hold = a.Hold
}

func (k *simKeeper) isHeld() bool { return k.saving.hold && k.steps == k.saving.step }

// saveIfDue makes a keeper store its shards if it has just completed the ordered step.
func (w *world) saveIfDue(k *simKeeper) {
	if k.saving.step != k.steps || k.disconnected {
		return
	}
	w.storeShards(k, k.steps)
}

// saveOnSignal simulates a keeper signaling ranks that report no steps. One in five saves fails.
func (w *world) saveOnSignal(k *simKeeper, a msg.SaveRun) {
	switch {
	case a.Collect:
		w.storeShards(k, a.Step)
	case w.rng.IntN(5) == 0:
		w.post(string(k.lane), msg.KeeperCommitted{Keeper: k.id(), Run: k.run, Step: a.Step, Err: "no space left on device"})
	default:
		status := msg.KeeperSaveStatus{Keeper: k.id(), Run: k.run, Step: a.Step, Evidence: &saves.Report{Settle: time.Second}}
		if a.Passive {
			status.HasHandler = true
			status.Idle = true
		} else {
			status.Signalled = true
			status.Written = true
		}
		w.post(string(k.lane), status)
	}
}

func (w *world) storeShards(k *simKeeper, step int) {
	report := msg.KeeperSaved{Keeper: k.id(), Run: k.run, Step: step, Model: "m"}
	for i := range k.uuids {
		report.Shards = append(report.Shards, msg.Shard{Rank: k.firstRank + i, Key: "shard"})
	}
	w.post(string(k.lane), report)
}

// handleCommitOrder makes member 0 write the manifest for all ranks and delete old checkpoints.
func (w *world) handleCommitOrder(k *simKeeper, a msg.CommitRun) {
	if k.state != msg.KeeperBusy || k.run != a.Run || k.hung {
		return
	}
	for i, s := range a.Shards {
		if s.Rank != i || len(a.Shards) != k.worldSize {
			w.t.Fatalf("a checkpoint of %v, which has %d ranks, has the shards %+v\n%s", a.Run, k.worldSize, a.Shards, w.traceTail())
		}
	}
	report := msg.KeeperCommitted{Keeper: k.id(), Run: a.Run, Step: a.Saved.Step}
	if w.storeDown {
		report.Err = "the store is unavailable"
	} else {
		kept := slices.DeleteFunc(w.saved[a.Run.Gang], func(s gang.Saved) bool { return !slices.Contains(a.Keep, s) })
		w.saved[a.Run.Gang] = append([]gang.Saved{a.Saved}, kept...)
	}
	w.post(string(k.lane), report)
}

// resumeRun sets a keeper's starting step. It checks that the run resumes from a committed checkpoint, and all
// members from the same one.
func (w *world) resumeRun(k *simKeeper, a msg.StartRun) {
	k.saving = simSaving{resume: a.Resume}
	k.steps = 0
	if a.Resume == nil {
		return
	}
	w.counts["resumed"]++
	if !w.noProtocol { // an ordinary program's checkpoints are numbered by save, not by step
		k.steps = a.Resume.Step
	}
	rec, err := gang.DecodeRecord(gang.RecordKey(a.Run.Gang), w.kv[gang.RecordKey(a.Run.Gang)])
	w.must(err)
	for _, ended := range rec.Attempts {
		if ended.N == a.Resume.Attempt && ended.WrongFrom > 0 && a.Resume.Step >= ended.WrongFrom {
			w.t.Fatalf("%v resumes from step %d, and that attempt is wrong from step %d on\n%s", a.Run, a.Resume.Step, ended.WrongFrom, w.traceTail())
		}
	}
	isResumed := func(l gang.LocalSave) bool { return l.Is(*a.Resume) && l.Nodes[a.Member] == k.node.id }
	inherited := func(s gang.Saved) bool { return s.Attempt == a.Resume.FromAttempt && s.Step == a.Resume.Step }
	if !slices.Contains(w.saved[a.Run.Gang], *a.Resume) && !slices.ContainsFunc(rec.Local, isResumed) && !slices.ContainsFunc(w.saved[a.Resume.FromGang], inherited) {
		w.t.Fatalf("%v resumes from %+v, which is not among the committed checkpoints %+v\n%s", a.Run, a.Resume, w.saved[a.Run.Gang], w.traceTail())
	}
	for _, o := range w.keepers {
		if o != k && o.run == a.Run && o.state == msg.KeeperBusy && (o.saving.resume == nil || *o.saving.resume != *a.Resume) {
			w.t.Fatalf("members of %v resume from %+v and %+v\n%s", a.Run, o.saving.resume, a.Resume, w.traceTail())
		}
	}
}

// findSaved and dropSaved simulate calls to the blob store.
func (w *world) findSaved(a msg.FindSaved) {
	if w.storeDown {
		w.post("call "+string(a.Run.Gang), msg.SavedFound{Run: a.Run, Err: errors.New("the store is unavailable")})
		return
	}
	var found []gang.Saved
	for _, s := range w.saved[a.Run.Gang] {
		if s.Attempt == a.Run.Attempt {
			found = append(found, s)
		}
	}
	w.post("call "+string(a.Run.Gang), msg.SavedFound{Run: a.Run, Saved: found})
}

func (w *world) dropSaved(a msg.DropSaved) {
	if w.storeDown {
		w.post("call "+string(a.Gang), msg.SavedDropped{Gang: a.Gang, Err: errors.New("the store is unavailable")})
		return
	}
	delete(w.saved, a.Gang)
	w.post("call "+string(a.Gang), msg.SavedDropped{Gang: a.Gang})
}
