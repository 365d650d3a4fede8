package simtest

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// The states of a lane's Nomad job.
const (
	jobNone = iota
	jobPending
	jobRunning
	jobEnded
	jobLost
)

var jobNames = []string{"none", "pending", "running", "ended", "lost"}

// noRecord is the record state of a lane that has no record.
const noRecord = "none"

// history holds the past observations that the invariants need, and state coverage.
type history struct {
	ended map[gang.ID]gang.State
	lanes map[gang.LaneID]*laneHistory
	// holders maps each GPU to the lane that holds it for a gang, according to the records.
	holders map[string]gang.LaneID
	// coverage counts how often a lane was in each combination of record, Nomad and keeper states.
	coverage map[laneStates]int
	// reserved holds the windows that have reserved nodes for a tenant, by name.
	reserved map[string]*gang.Window
}

type laneStates struct {
	record string
	job    int
	keeper linkpb.LaneState // the state of its newest keeper, or 0 if there is none
}

func (s laneStates) String() string {
	node := strings.ToLower(strings.TrimPrefix(s.keeper.String(), "LANE_STATE_"))
	if s.keeper == 0 {
		node = "none"
	}
	return fmt.Sprintf("%s/%s/%s", s.record, jobNames[s.job], node)
}

// laneHistory holds the observations of one lane.
type laneHistory struct {
	laneStates
	admitted string   // the allocation that its record names
	held     []string // the GPUs that it holds for a gang, by UUID
	ready    bool     // its ranks were up at some time
	damaged  bool     // its record was corrupted at some time
}

func newHistory() history {
	return history{
		ended: make(map[gang.ID]gang.State), lanes: make(map[gang.LaneID]*laneHistory), holders: make(map[string]gang.LaneID),
		coverage: make(map[laneStates]int), reserved: make(map[string]*gang.Window),
	}
}

func (s *history) lane(id gang.LaneID) *laneHistory {
	l := s.lanes[id]
	if l == nil {
		l = &laneHistory{laneStates: laneStates{record: noRecord}}
		s.lanes[id] = l
	}
	return l
}

func (s *history) recordJobState(id gang.LaneID, job int) {
	l := s.lane(id)
	l.job = job
	s.coverage[l.laneStates]++
}

func (s *history) recordKeeperState(k *keeper) {
	l := s.lane(k.lane)
	now := linkpb.LaneState(0)
	if !k.dead {
		now = k.machine.Hello().State
	}
	if l.keeper == now {
		return
	}
	l.keeper = now
	l.ready = l.ready || now == linkpb.LaneState_LANE_STATE_IDLE
	s.coverage[l.laneStates]++
}

// jsonField extracts a string field from an encoded record.
func jsonField(value []byte, name string) string {
	_, rest, found := bytes.Cut(value, []byte(`"`+name+`":"`))
	if !found {
		return ""
	}
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(text)
}

// checkCommit checks the invariants for the keys that a transaction has changed.
func (w *world) checkCommit(ops api.TxnOps) {
	if w.writing == nil {
		return
	}
	if w.store.holder() != w.writing.session {
		w.failf("%s wrote %s after it was deposed", w.writing, ops[len(ops)-1].KV.Key)
	}
	w.logf("Consul: %s has written %d keys", w.writing, len(ops))
	w.changed = w.changed[:0]
	for _, op := range ops {
		if !slices.Contains(w.changed, op.KV.Key) {
			w.changed = append(w.changed, op.KV.Key)
		}
	}
	for _, key := range w.changed {
		w.interruptSubmission(key)
		if name, is := strings.CutPrefix(key, prefix+"lanes/"); is {
			w.laneWritten(laneOf(name), w.store.value(key))
		} else if name, is := strings.CutPrefix(key, prefix+"maintenance/"); is {
			w.windowWritten(name, w.store.value(key))
		}
	}
	for _, key := range w.changed {
		if name, is := strings.CutPrefix(key, prefix+"lanes/"); is {
			w.claimGPUs(laneOf(name), w.store.value(key))
		} else if name, is := strings.CutPrefix(key, prefix+"gangs/"); is {
			w.gangWritten(gang.ID(name), w.store.value(key))
		}
	}
}

// gangWritten checks that a terminal state never changes, and that a gang that has succeeded has a published result.
func (w *world) gangWritten(id gang.ID, value []byte) {
	if value == nil {
		return // the gang has ended, and its record was deleted
	}
	now := gang.State(jsonField(value, "state"))
	w.checkPlacement(id, now)
	w.checkReservedNodes(id, value)
	if was, has := w.ended[id]; has && was != now {
		w.failf("gang %s changed from the terminal state %s to %s", id, was, now)
	}
	if !now.Terminal() {
		return
	}
	if _, known := w.ended[id]; !known {
		w.checkAttempts(id, value)
	}
	w.ended[id] = now
	if _, published := w.blobs.results[id]; now == gang.Succeeded && !published {
		w.failf("gang %s succeeded without a published result", id)
	}
}

// checkAttempts checks that a finished gang's record holds its last attempts, without a gap.
func (w *world) checkAttempts(id gang.ID, value []byte) {
	r, err := gang.DecodeRecord(gang.RecordKey(id), value)
	w.must(err)
	for i, a := range r.Attempts {
		first := max(r.Attempts[len(r.Attempts)-1].N-len(r.Attempts)+1, 1)
		if a.N != first+i || a.Decided == 0 || a.Ended < a.Decided || len(a.Members) == 0 {
			w.failf("gang %s has the inconsistent attempts %+v", id, r.Attempts)
		}
	}
	if r.State == gang.Succeeded && r.EndedAttempt() == nil {
		w.failf("gang %s succeeded in attempt %d, which is missing from its attempts %+v", id, r.Attempt, r.Attempts)
	}
}

// laneWritten checks that a lane admits only one allocation. It releases the lane's GPUs, and claimGPUs then claims
// those that the new record has.
func (w *world) laneWritten(id gang.LaneID, value []byte) {
	l := w.lane(id)
	w.releaseGPUs(id)
	if value == nil {
		l.record = noRecord
		w.coverage[l.laneStates]++
		return
	}
	l.record = jsonField(value, "state")
	w.coverage[l.laneStates]++
	admitted := jsonField(value, "alloc")
	if l.admitted != "" && admitted != l.admitted && !l.damaged {
		w.failf("lane %s has admitted the allocations %s and %s", id, l.admitted, admitted)
	}
	l.admitted = admitted
}

// releaseGPUs removes a lane's GPUs from holders.
func (w *world) releaseGPUs(id gang.LaneID) {
	l := w.lane(id)
	for _, u := range l.held {
		delete(w.holders, u)
	}
	l.held = nil
}

// claimGPUs records a lane's GPUs, and checks that no GPU is in two open lanes that both have gangs.
func (w *world) claimGPUs(id gang.LaneID, value []byte) {
	if jsonField(value, "gang") == "" || jsonField(value, "state") == string(gang.LaneClosed) {
		return
	}
	l := w.lane(id)
	_, list, known := strings.Cut(string(value), `"uuids":["`)
	if !known {
		return // its record was damaged
	}
	list, _, _ = strings.Cut(list, `"]`)
	l.held = strings.Split(list, `","`)
	for _, u := range l.held {
		if other := w.holders[u]; other != "" {
			w.failf("%s is in the lanes %s and %s, which both have a gang", u, other, id)
		}
		w.holders[u] = id
	}
}

// checkAdmitted checks that ranks only start once their keeper's admission is durable.
func (w *world) checkAdmitted(k *keeper) {
	if l := w.lane(k.lane); l.admitted != k.alloc.id && !w.rolledBack.admitted[k.alloc.id] {
		w.failf("%s starts its ranks, but the lane's record has admitted allocation %q", k, l.admitted)
	}
	for _, g := range k.gpus {
		if k.node.users[g] == k {
			w.failf("%s starts its ranks twice", k)
		}
	}
}

// checkStart checks that no member starts before the ranks of all members are up.
func (w *world) checkStart(k *keeper, run runner.Attempt) {
	key := gang.RecordKey(gang.ID(run.Gang))
	pair := w.store.pairs[prefix+key]
	if pair == nil {
		if w.ended[gang.ID(run.Gang)] == "" && !w.rolledBack.gangs[gang.ID(run.Gang)] {
			w.failf("%s runs %v, which has no record", k, run)
		}
		return // it has ended elsewhere, and its record was deleted
	}
	rec, err := gang.DecodeRecord(key, pair.Value)
	w.must(err)
	if rec.Attempt < run.Number && !w.rolledBack.gangs[rec.ID] {
		w.failf("%s runs %v, but the newest attempt on record is %d", k, run, rec.Attempt)
	}
	if rec.Attempt != run.Number {
		w.counts["stale attempts begun"]++
		return
	}
	for i, m := range rec.Members {
		if !w.lane(m.Lane).ready {
			w.failf("%s runs %v, but the ranks of member %d were never up", k, run, i)
		}
	}
}

// checkResume checks that a run resumes from the correct, committed state.
func (w *world) checkResume(run runner.Attempt, from int, at gangState) {
	if from > 0 && at != resultOf(run.Gang, from) && !w.mayBeWrong(run) {
		w.failf("%v resumes from step %d with a state that differs from an undisturbed run's", run, from)
	}
}

// mayBeWrong reports whether a run's state is allowed to be wrong. It is allowed if a rank miscomputed, and its
// report was lost or went to a deposed leader. All later states of the gang are then wrong too.
func (w *world) mayBeWrong(run runner.Attempt) bool {
	c := w.running[run]
	if !w.undetected[run.Gang] && c != nil && c.corruption.step > 0 && c.corruption.reportGaps != c.reportGaps() {
		w.undetected[run.Gang] = true
		w.counts["undetectable wrong results"]++
	}
	return w.undetected[run.Gang]
}

// checkResult checks that a published result equals that of a run without faults.
func (w *world) checkResult(m msg.Manifest) {
	c := w.latestAttempt[string(m.Gang)]
	if (strings.HasPrefix(string(m.Gang), "warm-up-") || c.noProtocol) && m.Artifact == nil {
		return
	}
	want := resultOf(string(m.Gang), c.steps).sum()
	if (m.Artifact == nil || m.Artifact.SHA256 != want) && !w.mayBeWrong(c.run) {
		w.failf("gang %s has the result %+v, want %s", m.Gang, m.Artifact, want)
	}
}

// checkCheckpoint checks that a checkpoint has the shards of all ranks, from the same step.
func (w *world) checkCheckpoint(m checkpoint.Manifest) {
	if len(m.Shards) != m.GPUs {
		w.failf("the checkpoint %v of %d ranks has %d shards", m.Point(), m.GPUs, len(m.Shards))
	}
	want := resultOf(string(m.Gang), m.Step)
	for i, s := range m.Shards {
		if has := w.blobs.shards[s.Key]; (s.Rank != i || has != (shardData{want, i})) && !w.mayBeWrong(runner.Attempt{Gang: string(m.Gang), Number: m.Attempt}) {
			w.failf("shard %d of the checkpoint %v is not what rank %d has after an undisturbed run", i, m.Point(), i)
		}
	}
}

// indexEvery and engineEvery are the number of core steps between consistency checks of the indexes and of the whole engine.
const (
	indexEvery  = 64
	engineEvery = 2048
)

// afterStep checks the invariants of a core after each of its steps.
func (w *world) afterStep(t *term, out msg.Effects, inputs ...msg.Input) msg.Effects {
	w.mutation.afterStep(t, inputs)
	w.must(t.recording.replayIfFull(t.core))
	w.checkStored(t, out)
	w.steps++
	if w.steps%indexEvery == 0 {
		w.must(t.core.Cluster().Check())
	}
	if w.steps%engineEvery == 0 {
		w.checkEngine(t.core)
		w.checkForecast(t)
	}
	return out
}

// checkForecast checks that the current state can be forecast.
func (w *world) checkForecast(t *term) {
	if t.core.View().ForecastNeed() == view.ForecastCurrent {
		return
	}
	_, err := t.core.View().ForecastJob().Run(func() bool { return false })
	w.must(err)
}

// checkEngine checks that the engine holds the same GPUs as one that is rebuilt from its state.
func (w *world) checkEngine(c *coordinator.Core) {
	rebuilt, err := scheduler.Restore(c.Engine())
	w.must(err)
	for _, n := range c.Cluster().Nodes() {
		if want := rebuilt.Cluster().Node(n.ID).Used(); n.Used() != want {
			w.failf("the engine holds the GPUs %v of %s, but one rebuilt from its snapshot holds %v", n.Used().Indexes(), n.ID, want.Indexes())
		}
	}
}

// pendingWork describes something that has not finished or been cleaned up, or returns "" if there is nothing.
func (w *world) pendingWork() string {
	for _, key := range slices.Sorted(maps.Keys(w.store.pairs)) {
		kind, name, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
		switch value := w.store.pairs[key].Value; kind {
		case "gangs":
			if state := gang.State(jsonField(value, "state")); !state.Terminal() {
				return fmt.Sprintf("gang %s is %s: %s", name, state, value)
			}
		case "lanes":
			return fmt.Sprintf("lane %s is %s", name, jsonField(value, "state"))
		case "quarantine", "maintenance", "submitting":
			return fmt.Sprintf("there is still %s", key)
		}
	}
	for _, n := range w.nodes {
		for _, k := range n.keepers {
			return fmt.Sprintf("%s is still running", k)
		}
	}
	if left := w.nomad.lanes(); len(left) > 0 {
		return fmt.Sprintf("Nomad has jobs of lanes %v", left)
	}
	for _, key := range slices.Sorted(maps.Keys(w.blobs.shards)) {
		id, _, _ := strings.Cut(strings.TrimPrefix(key, "checkpoints/"), "/")
		if w.rolledBack.gangs[gang.ID(id)] {
			continue // the restore lost its gang's record; `gangd delete` removes it
		}
		if g := w.blobs.latestRecord(gang.ID(id)); g.HasCheckpointData && g.RetainedUntil > g.Times.Ended {
			continue // package lifetime, which is not simulated, removes it after its retention period
		}
		return fmt.Sprintf("there is still %s of gang %s", key, id)
	}
	return ""
}

// checkEnds checks that every accepted gang has succeeded, unless its user canceled it, and was charged exactly once.
func (w *world) checkEnds() {
	for _, id := range slices.Sorted(maps.Keys(w.users.gangs)) {
		end := w.ended[id]
		submitted := w.users.gangs[id]
		if end != gang.Succeeded && !(submitted.cancelled && end == gang.Cancelled) {
			w.failf("gang %s has ended as %q: %s", id, end, w.store.value(prefix+gang.RecordKey(id)))
		}
	}
	w.checkUsage()
}
