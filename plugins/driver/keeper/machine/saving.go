package machine

import (
	"cmp"
	"fmt"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// saving is a step whose shards are on their way to the blob store.
type saving struct {
	step   int
	shards []*linkpb.Shard // by local rank
}

// save passes on gangd's order to save the state after one step.
func (m *Machine) save(order *linkpb.KeeperOrder, s *linkpb.Save) {
	attempt := AttemptOf(s)
	if !m.runs(attempt) || m.ending != nil || !m.run.accepted || m.run.leaving != nil || m.run.whole() || m.run.worker.failure != nil {
		m.refuse(order, fmt.Sprintf("the lane has no run of %v to checkpoint", attempt))
		return
	}
	if !m.resident { // which waits at no step
		m.saveBySignal(s)
		return
	}
	m.run.held = 0
	if s.GetHold() {
		m.run.held = int(s.GetAtStep())
	}
	m.do(Ask{runner.CheckpointOrder{Attempt: attempt, AtStep: int(s.GetAtStep()), Hold: s.GetHold()}})
	// Ranks do not save a step twice, and the first answer may have been lost with a stream.
	if answer := m.run.signals.answer; answer != nil && cmp.Or(answer.GetSaved().GetStep(), answer.GetCommitted().GetStep()) == s.GetAtStep() {
		m.do(Report{answer})
	}
}

// releaseHold lets the ranks go on if the leader that ordered them to wait is gone.
func (m *Machine) releaseHold() {
	if m.run != nil && m.run.held != 0 {
		m.do(Ask{runner.CheckpointOrder{Attempt: m.run.attempt(), AtStep: m.run.held}})
		m.run.held = 0
	}
}

// checkpoint takes a rank's word that its shard is written, or that the order came
// too late.
func (m *Machine) checkpoint(local int, msg runner.Checkpoint) {
	r := m.run
	if msg.Path == "" {
		m.do(Report{m.missedReport(msg.I)})
		return
	}
	if r.leaving != nil || r.whole() {
		return // no checkpoint will be made of it; it goes with the run's files
	}
	if r.saving == nil || r.saving.step < msg.I {
		m.giveUp() // uploads of an abandoned step would delay this one
		r.saving = &saving{step: msg.I, shards: make([]*linkpb.Shard, m.ranks)}
	}
	if r.moving >= maxMoving*m.ranks {
		m.broke(Broke{local, fmt.Errorf("%w: too many unrequested checkpoints: %d shards are waiting for upload", runner.ErrProtocol, r.moving)})
		return
	}
	r.moving++
	m.do(Upload{Run: r.order, Local: local, Shard: msg})
}

// moved: a shard or a manifest is in the blob store, or will not be. An end of the
// run may have waited for that.
func (m *Machine) moved() {
	r := m.run
	r.moving--
	switch {
	case m.ending != nil || r.moving > 0:
	case r.leaving != nil:
		m.left()
	case r.whole():
		m.store()
	}
}

// giveUp: no checkpoint will be made any more of what is being saved.
func (m *Machine) giveUp() {
	if m.run.moving > 0 {
		m.do(GiveUp{})
	}
}

// uploaded: once the shards of all ranks are durable, gangd hears of it.
func (m *Machine) uploaded(e Uploaded) {
	if !m.runs(e.Attempt) {
		return
	}
	defer m.moved()
	r := m.run
	if !r.awaitsSave(e.Step, e.Round) || r.leaving != nil || !m.resident && (r.whole() || m.ending != nil) {
		return
	}
	if e.Unsignalled {
		m.uncountSignal()
	}
	if e.Err != nil && r.whole() { // the keeper cancelled the upload when the ranks finished
		m.saveEnded(m.missedReport(e.Step), e.Err)
		return
	}
	if e.Err != nil {
		if why := e.Err.Error(); why != r.unsaved { // Nomad shows few events
			m.tell("Gang %s attempt %d: failed to save step %d: %s", e.Attempt.Gang, e.Attempt.Number, e.Step, why)
			r.unsaved = why
		}
		m.saveEnded(m.savedReport(uint32(e.Step), e.Err), e.Err)
		return
	}
	r.saving.shards[e.Local] = e.Shard
	for _, s := range r.saving.shards {
		if s == nil {
			return
		}
	}
	said := &linkpb.ShardsSaved{
		Gang: r.order.GetGang(), Attempt: r.order.GetAttempt(), Step: uint32(e.Step),
		ModelDigest: Clip(m.digest, MaxNameBytes), Shards: r.saving.shards,
	}
	if m.protocol >= link.OwnShardsUntold && r.order.GetMember() == 0 {
		r.own, said.Shards = r.saving, nil
	}
	m.saveEnded(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Saved{Saved: said}}, nil)
}

// commit has the manifest written that makes the shards of all members a
// checkpoint.
func (m *Machine) commit(order *linkpb.KeeperOrder, c *linkpb.Commit) {
	attempt := AttemptOf(c)
	if !m.runs(attempt) || m.ending != nil || m.run.leaving != nil || m.run.whole() {
		m.refuse(order, fmt.Sprintf("the lane is not running %v, or is stopping it", attempt))
		return
	}
	var own []*linkpb.Shard
	if m.run.own != nil && m.run.own.step == int(c.GetStep()) {
		own = m.run.own.shards // nobody else was told, whatever an older leader makes of that
	} else if c.GetAddOwn() {
		m.do(Report{m.savedReport(c.GetStep(), fmt.Errorf("the shards of step %d are no longer known", c.GetStep()))})
		return
	}
	m.run.moving++
	m.do(Commit{Run: m.run.order, Order: c, Own: own})
}

// Manifest is what is to be published, and which checkpoints are to stay beside it.
func (c Commit) Manifest() (m checkpoint.Manifest, keep []checkpoint.Point, err error) {
	own := make([]checkpoint.Shard, len(c.Own))
	for i, s := range c.Own {
		own[i] = checkpoint.Shard{Rank: int(s.GetRank()), Key: s.GetKey(), SHA256: s.GetSha256(), Bytes: s.GetBytes(), Name: s.GetName()}
	}
	return checkpoint.Decode(c.Order.GetManifest(), own, c.Order.GetKeep())
}

func (m *Machine) committed(e Committed) {
	if !m.runs(e.Attempt) {
		return
	}
	r := m.savedReport(e.Step, e.Err)
	if e.Err == nil {
		m.run.saved = r
	}
	m.do(Report{r})
	m.moved()
}

// missedReport says that it is too late to save any step up to done.
func (m *Machine) missedReport(done int) *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Missed{Missed: &linkpb.SaveMissed{
		Gang: m.run.order.GetGang(), Attempt: m.run.order.GetAttempt(), Done: uint32(done),
	}}}
}

// savedReport says whether there is a checkpoint of the step.
func (m *Machine) savedReport(step uint32, err error) *linkpb.KeeperReport {
	said := &linkpb.CheckpointCommitted{Gang: m.run.order.GetGang(), Attempt: m.run.order.GetAttempt(), Step: step}
	if err != nil {
		said.Error = Clip(err.Error(), MaxMessageBytes)
	}
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Committed{Committed: said}}
}
