package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// orderLead is how long an order may take to reach all ranks, with what is not
	// yet heard of their steps: the step that they are to save lies farther ahead.
	orderLead = 300 * time.Millisecond
	// savePause is how much longer than a checkpoint took to save gangd leaves a gang
	// alone after it: at most so much of its time it writes.
	savePause = 4
	// lastSave bounds the wait for a checkpoint that was on its way when a GPU failed.
	lastSave = time.Second
	// dropAgain is the pause after checkpoints could not be removed.
	dropAgain = time.Minute
	// saveAgain is the pause after one that failed.
	saveAgain = 5 * time.Second
	// muteEvery is how often a gang whose ranks tell of no steps saves its state, where
	// its user does not say: what that costs it is not known.
	muteEvery = time.Minute
)

// checkpointer runs the checkpoint protocol: it orders saves, commits them, and
// finds and deletes checkpoints in the blob store. It owns the checkpointState
// of each attempt.
type checkpointer struct {
	*env
	gangs *gangTable
	// endGrace stops an attempt that was waiting for its last checkpoint.
	endGrace func(*entry, scheduler.Mode)

	// undropped says when to retry deleting the checkpoints of ended gangs.
	undropped map[gang.ID]time.Time
	// unlisted says when to retry a failed listing.
	unlisted map[gang.ID]time.Time
	// retained are the ended gangs that keep their checkpoints; expireAt is their next check.
	retained []*entry
	expireAt time.Time
}

// checkpointState is the checkpoint activity of one attempt.
type checkpointState struct {
	saving *saving // nil if no checkpoint is in progress
	// writing are the checkpoints whose manifests are being written.
	writing []gang.Saved
	// saveAt is when the next checkpoint may begin.
	saveAt time.Time
	// passiveAt is when one may begin that sends no signal; zero for never.
	passiveAt time.Time
	// startupStep is a checkpoint that may hold only what the program writes at every start, or 0.
	startupStep int
	// interruption is set once a rank has exited in response to a checkpoint signal.
	interruption string
}

// savePhase is how far a checkpoint has come.
type savePhase int

const (
	saveOrdered    savePhase = iota // some ranks have not reached the step
	saveUploading                   // all have; their shards are becoming durable
	saveCommitting                  // member 0 is writing the manifest
)

// saving is a gang checkpoint on its way: ordered, its shards durable member by
// member, committed.
type saving struct {
	phase savePhase
	step  int
	// hold: the ranks wait at the step, since the attempt is to end there.
	hold  bool
	began time.Time
	by    time.Time
	// of is what will be saved, once all ranks have completed the step, and doneAt when
	// they had.
	of      gang.Saved
	doneAt  time.Time
	model   string
	shards  [][]Shard    // by member
	barrier *saveBarrier // for protocol "none"
}

// canSave reports whether a gang can save what it does now.
func (g *entry) canSave() bool { return g.spec.Checkpoint != nil && g.rec.State == gang.Running }

// saveInTurn begins a checkpoint where one is due: after each step where that costs
// little, else as often as it may, or as its user wants it.
func (k *checkpointer) saveInTurn(g *entry) {
	if g.canSave() && g.saving == nil && (g.grace == nil || g.grace.is(gracePatient)) && (!k.now.Before(g.saveAt) || g.passiveDue(k.now)) {
		k.save(g, false)
	}
}

// save orders a checkpoint at the first step that no rank will have completed when
// the order arrives. It reports false where there is none.
func (k *checkpointer) save(g *entry, hold bool) bool {
	if hold && g.adoptSave() {
		return true
	}
	step := g.stepAhead(k.now)
	if step == 0 {
		return false
	}
	g.saving = &saving{
		step: step, hold: hold, began: k.now, shards: make([][]Shard, len(g.lanes)),
		by: k.now.Add(time.Duration(step-g.fastest)*g.pace + g.spec.StallTimeout()),
	}
	if g.mute {
		g.fastest, g.passiveAt = step, zeroTime
		g.saving.barrier = &saveBarrier{members: make([]*KeeperSaveStatus, len(g.lanes)), passive: !hold && k.now.Before(g.saveAt)}
		k.noteSaved(g, k.now)
	}
	for _, l := range g.lanes {
		k.act(g.saveOrder(l))
	}
	return true
}

// becomeMute notes that nothing will be heard of steps. They are counted on from the
// newest checkpoint, whoever led when that was made.
func (g *entry) becomeMute(now time.Time) {
	if g.mute {
		return
	}
	g.mute = true
	g.saveAt, g.passiveAt = now.Add(g.saveEvery()), now.Add(firstLook)
	if s := g.rec.Newest(); s != nil {
		g.fastest = s.Step
	}
}

// saveEvery is the least time from one checkpoint to the next.
func (g *entry) saveEvery() time.Duration {
	if g.spec.Checkpoint == nil {
		return 0
	}
	if !g.mute {
		return g.spec.Checkpoint.Every
	}
	return g.signalInterval(cmp.Or(g.spec.Checkpoint.Every, muteEvery))
}

// stepAhead is the first step that lies ahead of all ranks for as long as an order
// may take, or the last one; 0 where that is done, or none was heard of.
func (g *entry) stepAhead(now time.Time) int {
	if g.mute {
		if s := g.rec.Newest(); s != nil { // a new leader may have found it since
			return max(g.fastest, s.Step) + 1
		}
		return g.fastest + 1
	}
	if g.fastest == 0 || g.fastest >= g.progress.Steps {
		return 0
	}
	ahead := 1
	if g.pace > 0 {
		under := min(now.Sub(g.steppedAt), g.pace) // of the present step
		ahead = max(1, int((under+orderLead+g.pace-1)/g.pace))
	}
	return min(g.fastest+ahead, g.progress.Steps)
}

// stepDone notes what is saved with a step, once all ranks have completed it.
func (k *checkpointer) stepDone(g *entry, slowest int) {
	if s := g.saving; s != nil && s.phase == saveOrdered && slowest >= s.step {
		k.noteSaved(g, k.now)
	}
}

// noteSaved describes the checkpoint of the state at the given time.
func (k *checkpointer) noteSaved(g *entry, at time.Time) {
	s := g.saving
	s.phase, s.doneAt = saveUploading, k.now
	s.of = gang.Saved{
		Attempt: g.rec.Attempt, Step: s.step, Steps: g.progress.Steps, At: gang.Millis(at), GPUs: g.rec.Members.GPUs(),
		RunMillis: k.engine.Done(g.rec.ID, at).Milliseconds(),
		FileLists: g.mute && g.anyKeeper(gang.CapabilityFileCheckpoints), Trees: g.mute && g.anyKeeper(gang.CapabilityCheckpointTrees),
	}
}

// savingOf returns the checkpoint that news of a run is about, if it is awaited.
func (k *checkpointer) savingOf(r Run, step int) (*entry, *saving) {
	g := k.gangs.active(r)
	if g == nil || g.saving == nil || g.saving.step != step {
		return nil, nil
	}
	return g, g.saving
}

// saveMissed: the step that was named is past for one rank. A later one is named,
// until the time for it is over.
func (k *checkpointer) saveMissed(in KeeperMissed) {
	g := k.gangs.active(in.Run)
	if g == nil || g.saving == nil || in.Done < g.saving.step {
		return
	}
	g.stepped(in.Done, k.now, 0)
	k.retrySave(g)
}

// remind tells a keeper whose stream was broken what is being saved: it may have missed
// the order, or gangd its answer.
func (k *checkpointer) remind(g *entry, l *lane) {
	switch s := g.saving; {
	case s == nil:
	case s.phase != saveCommitting && s.shards[l.rec.Member] == nil:
		k.act(g.saveOrder(l))
	case s.phase == saveCommitting && l.rec.Member == 0:
		k.retrySave(g)
	}
}

// retrySave orders a checkpoint anew that did not come to be, or gives it up.
func (k *checkpointer) retrySave(g *entry) {
	old, patient := g.saving, g.grace.is(gracePatient)
	if g.mute { // it would fail again, and at once
		g.saving, g.saveAt = nil, k.now.Add(g.saveEvery())
		g.schedulePassive(old, k.now.Add(saveAgain))
		if g.grace != nil && !patient {
			k.endGrace(g, scheduler.Hard)
		}
		return
	}
	if k.now.Before(old.by) && k.save(g, old.hold && !patient) {
		g.saving.began, g.saving.by = old.began, old.by
		return
	}
	g.saving, g.saveAt = nil, k.now.Add(saveAgain)
}

// shardsSaved: once those of all members are durable, member 0 makes a checkpoint
// of them.
func (k *checkpointer) shardsSaved(l *lane, in KeeperSaved) {
	g, s := k.savingOf(in.Run, in.Step)
	if g == nil || l.rec.Member >= len(s.shards) || s.phase == saveCommitting {
		return
	}
	s.shards[l.rec.Member], s.model = in.Shards, in.Model
	var all []Shard
	for _, shards := range s.shards {
		if shards == nil {
			return
		}
		all = append(all, shards...)
	}
	if s.phase == saveOrdered { // its steps were not heard of yet
		k.noteSaved(g, k.now)
	}
	s.phase = saveCommitting
	g.writing = append(g.writing[max(0, len(g.writing)-gang.MaxSaved+1):], s.of)
	k.act(CommitRun{
		To: g.lanes[0].keeper(), Run: in.Run, Fence: k.cfg.Fence, Saved: s.of, Model: s.model,
		Shards: all, AddOwn: len(s.shards[0]) == 0, Keep: g.rec.Kept(),
	})
}

// committed: a checkpoint is committed, or will not be. It counts also where
// another was ordered meanwhile, or the attempt was stopped.
func (k *checkpointer) committed(in KeeperCommitted) {
	if g := k.gangs.ofRun(in.Run); g != nil && !g.rec.State.Terminal() {
		if of := g.written(in.Step); of != nil && in.Err == "" {
			k.noteCommitted(g, *of)
		}
	}
	g, s := k.savingOf(in.Run, in.Step)
	if g == nil {
		return
	}
	if in.Err != "" {
		k.note("checkpoint failed", "gang", g.rec.ID, "attempt", in.Run.Attempt, "step", in.Step, "error", in.Err)
		k.noteError(g, "checkpoint save failed: %s", in.Err)
		k.retrySave(g)
		return
	}
	g.saving, g.rec.CheckpointError = nil, ""
	took := k.now.Sub(s.doneAt)
	k.estimator.saved(g, took)
	g.saveAt = k.now.Add(savePause * took)
	g.schedulePassive(s, k.now.Add(max(saveAgain, savePause*took)))
	if next := s.began.Add(g.saveEvery()); next.After(g.saveAt) {
		g.saveAt = next
	}
	k.engine.tellLater(scheduler.Saved{ID: g.rec.ID, Attempt: g.rec.Attempt, Done: time.Duration(s.of.RunMillis) * time.Millisecond})
	k.act(Changed{g.rec.ID})
	if g.grace != nil && (s.hold || g.grace.is(gracePatient) || g.grace.is(graceGPUFailed)) {
		k.endGrace(g, scheduler.Graceful)
	}
}

// written returns the checkpoint of a step whose manifest was being written, once.
func (g *entry) written(step int) *gang.Saved {
	i := slices.IndexFunc(g.writing, func(s gang.Saved) bool { return s.Step == step })
	if i < 0 {
		return nil
	}
	of := g.writing[i]
	g.writing = slices.Delete(g.writing, i, i+1)
	return &of
}

// noteCommitted notes checkpoints, the newest first. They are written with the next
// change of the record; a gang that has not begun to run goes on from the newest.
func (k *checkpointer) noteCommitted(g *entry, saved ...gang.Saved) {
	for _, s := range slices.Backward(saved) {
		g.rec.Save(s)
	}
	if len(saved) > 0 && g.warnedOfSlowFirstSave() {
		g.rec.CheckpointWarning = ""
	}
	if len(saved) > 0 && (!g.rec.State.Placed() || g.rec.State == gang.Launching && g.rec.Times.Ready == 0) {
		g.resume()
		k.touch(g)
	}
}

// deadlines give up what takes too long.
func (k *checkpointer) deadlines(g *entry) {
	k.advanceBarrier(g)
	switch left := g.grace; {
	case left == nil || k.now.Before(left.by):
	case left.kind == graceStraggler:
		k.carryOn(g) // a faster GPU is not worth all that it has done
	case left.kind == gracePatient:
		k.letGoOn(g)
	default:
		if g.saving != nil && g.mustStop() {
			k.noteError(g, "the last checkpoint did not complete within the grace period%s", g.saving.detail())
		}
		k.endGrace(g, scheduler.Hard)
		return
	}
	if g.saving != nil && !k.now.Before(g.saving.by) {
		k.note("checkpoint timed out", "gang", g.rec.ID, "attempt", g.rec.Attempt, "step", g.saving.step)
		k.noteError(g, "checkpoint save made no progress for %s (stall_timeout)%s", g.spec.StallTimeout(), g.saving.detail())
		g.saving, g.saveAt = nil, k.now.Add(saveAgain)
	}
	if g.rec.State == gang.Running && !k.restartInterrupted(g) {
		k.saveInTurn(g)
	}
}

// dropSaved removes the checkpoints of a gang that has ended, now or when their retention ends.
func (k *checkpointer) dropSaved(g *entry) {
	if g.rec.RetainedUntil != 0 {
		k.retained = append(k.retained, g)
	} else if g.rec.Saves {
		k.act(DropSaved{g.rec.ID})
	}
}

// dropLate removes what a slow store has completed after its gang ended.
func (k *checkpointer) dropLate(id gang.ID) {
	if g := k.gangs.get(id); g != nil && g.rec.State.Terminal() && g.spec.Checkpoint != nil && g.rec.RetainedUntil == 0 {
		k.act(DropSaved{id})
	}
}

// dropLeft tries again to remove what could not be removed.
func (k *checkpointer) dropLeft() {
	for _, id := range sortedIDs(k.undropped) {
		if !k.now.Before(k.undropped[id]) {
			delete(k.undropped, id)
			k.act(DropSaved{id})
		}
	}
}

func (k *checkpointer) savedDropped(in SavedDropped) {
	if in.Err != nil {
		k.note("failed to delete checkpoints of an ended gang; will retry", "gang", in.Gang, "error", in.Err)
		k.undropped[in.Gang] = k.now.Add(dropAgain)
		return
	}
	if g := k.gangs.get(in.Gang); g != nil && g.rec.State.Terminal() {
		g.rec.Saves, g.rec.Saved = false, nil
		k.touch(g)
	}
}
