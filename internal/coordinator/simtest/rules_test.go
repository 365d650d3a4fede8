package simtest

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// What Nomad has of a lane.
const (
	jobNone = iota
	jobPending
	jobRunning
	jobEnded
	jobLost
)

var jobNames = []string{"none", "pending", "running", "ended", "lost"}

// What a lane's record says, beside its state.
const noRecord = "none"

// seen is what the rules need to know of the past, and which states met.
type seen struct {
	ended map[gang.ID]gang.State
	lanes map[gang.LaneID]*laneSeen
	// holders are the lanes that have each GPU for a gang, as their records say.
	holders map[string]gang.LaneID
	// met counts the states of record, Nomad and node that a lane was in at one time.
	met map[states]int
}

type states struct {
	record string
	job    int
	keeper linkpb.LaneState // of its newest keeper, 0 for none
}

func (s states) String() string {
	node := strings.ToLower(strings.TrimPrefix(s.keeper.String(), "LANE_STATE_"))
	if s.keeper == 0 {
		node = "none"
	}
	return fmt.Sprintf("%s/%s/%s", s.record, jobNames[s.job], node)
}

// laneSeen is what was seen of a lane.
type laneSeen struct {
	states
	admitted string   // the allocation that its record names
	held     []string // the GPUs that it has for a gang, by UUID
	ready    bool     // its ranks were up
	damaged  bool     // its record was, at some time
}

func newSeen() seen {
	return seen{ended: make(map[gang.ID]gang.State), lanes: make(map[gang.LaneID]*laneSeen), holders: make(map[string]gang.LaneID), met: make(map[states]int)}
}

func (s *seen) lane(id gang.LaneID) *laneSeen {
	l := s.lanes[id]
	if l == nil {
		l = &laneSeen{states: states{record: noRecord}}
		s.lanes[id] = l
	}
	return l
}

func (s *seen) seeLane(id gang.LaneID, job int) {
	l := s.lane(id)
	l.job = job
	s.met[l.states]++
}

func (s *seen) seeKeeper(k *keeper) {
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
	s.met[l.states]++
}

// field reads a string of a record, as all of gangd's are written.
func field(value []byte, name string) string {
	_, rest, found := bytes.Cut(value, []byte(`"`+name+`":"`))
	if !found {
		return ""
	}
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(text)
}

// committed looks at what a transaction has changed.
func (w *world) committed(ops api.TxnOps) {
	if w.writing == nil {
		return
	}
	if w.store.holder() != w.writing.session {
		w.broken("%s was deposed, and has written %s", w.writing, ops[len(ops)-1].KV.Key)
	}
	w.note("Consul: %s has written %d keys", w.writing, len(ops))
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
		}
	}
	for _, key := range w.changed {
		if name, is := strings.CutPrefix(key, prefix+"lanes/"); is {
			w.hold(laneOf(name), w.store.value(key))
		} else if name, is := strings.CutPrefix(key, prefix+"gangs/"); is {
			w.gangWritten(gang.ID(name), w.store.value(key))
		}
	}
}

// gangWritten: an end never changes, and a gang that has succeeded has left its result.
func (w *world) gangWritten(id gang.ID, value []byte) {
	if value == nil {
		return // it ended long since
	}
	now := gang.State(field(value, "state"))
	w.checkPlacement(id, now)
	if was, has := w.ended[id]; has && was != now {
		w.broken("gang %s was %s, and is %s", id, was, now)
	}
	if !now.Terminal() {
		return
	}
	if _, known := w.ended[id]; !known {
		w.checkAttempts(id, value)
	}
	w.ended[id] = now
	if _, published := w.blobs.results[id]; now == gang.Succeeded && !published {
		w.broken("gang %s has succeeded, and has no result", id)
	}
}

// checkAttempts: the record of a gang that has ended has its last attempts, without a gap.
func (w *world) checkAttempts(id gang.ID, value []byte) {
	r, err := gang.DecodeRecord(gang.RecordKey(id), value)
	w.must(err)
	for i, a := range r.Attempts {
		first := max(r.Attempts[len(r.Attempts)-1].N-len(r.Attempts)+1, 1)
		if a.N != first+i || a.Decided == 0 || a.Ended < a.Decided || len(a.Members) == 0 {
			w.broken("gang %s keeps the attempts %+v", id, r.Attempts)
		}
	}
	if r.State == gang.Succeeded && r.EndedAttempt() == nil {
		w.broken("gang %s has succeeded in attempt %d, and keeps %+v", id, r.Attempt, r.Attempts)
	}
}

// laneWritten: a lane lets one allocation in. What it held it may hold no more.
func (w *world) laneWritten(id gang.LaneID, value []byte) {
	l := w.lane(id)
	w.release(id)
	if value == nil {
		l.record = noRecord
		w.met[l.states]++
		return
	}
	l.record = field(value, "state")
	w.met[l.states]++
	admitted := field(value, "alloc")
	if l.admitted != "" && admitted != l.admitted && !l.damaged {
		w.broken("lane %s has admitted the allocations %s and %s", id, l.admitted, admitted)
	}
	l.admitted = admitted
}

// release forgets what a lane held.
func (w *world) release(id gang.LaneID) {
	l := w.lane(id)
	for _, u := range l.held {
		delete(w.holders, u)
	}
	l.held = nil
}

// hold: no GPU is in two lanes that gangs have, until the one is closed.
func (w *world) hold(id gang.LaneID, value []byte) {
	if field(value, "gang") == "" || field(value, "state") == string(gang.LaneClosed) {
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
			w.broken("%s is in the lanes %s and %s, and gangs have both", u, other, id)
		}
		w.holders[u] = id
	}
}

// checkAdmitted: ranks start only where it is written that their keeper was let in.
func (w *world) checkAdmitted(k *keeper) {
	if l := w.lane(k.lane); l.admitted != k.al.id && !w.undone.admitted[k.al.id] {
		w.broken("%s starts its ranks, and the lane's record has admitted %q", k, l.admitted)
	}
	for _, g := range k.gpus {
		if k.node.users[g] == k {
			w.broken("%s starts its ranks twice", k)
		}
	}
}

// checkStart: no member is told to run before the ranks of all are up.
func (w *world) checkStart(k *keeper, run runner.Attempt) {
	key := gang.RecordKey(gang.ID(run.Gang))
	pair := w.store.pairs[prefix+key]
	if pair == nil {
		if w.ended[gang.ID(run.Gang)] == "" && !w.undone.gangs[gang.ID(run.Gang)] {
			w.broken("%s runs %v, which has no record", k, run)
		}
		return // it has ended elsewhere, and is forgotten
	}
	rec, err := gang.DecodeRecord(key, pair.Value)
	w.must(err)
	if rec.Attempt < run.Number && !w.undone.gangs[rec.ID] {
		w.broken("%s runs %v, and the newest attempt on record is %d", k, run, rec.Attempt)
	}
	if rec.Attempt != run.Number {
		w.counts["stale attempts begun"]++
		return
	}
	for i, m := range rec.Members {
		if !w.lane(m.Lane).ready {
			w.broken("%s runs %v, and the ranks of member %d were never up", k, run, i)
		}
	}
}

// checkResume: a run goes on from what was committed, and from nothing else.
func (w *world) checkResume(run runner.Attempt, from int, at state) {
	if from > 0 && at != resultOf(run.Gang, from) && !w.excused(run) {
		w.broken("%v goes on from step %d, and not from what an undisturbed run has there", run, from)
	}
}

// excused reports whether a run may have a wrong state: a rank of it computed wrongly, and
// what it told of that was lost on its way, or the leader that heard it was deposed. What the
// gang does from then on is wrong, too.
func (w *world) excused(run runner.Attempt) bool {
	c := w.running[run]
	if !w.spoiled[run.Gang] && c != nil && c.lie.step > 0 && c.lie.unheard != c.unheard() {
		w.spoiled[run.Gang] = true
		w.counts["wrong results that nobody could see"]++
	}
	return w.spoiled[run.Gang]
}

// checkResult: what is published is what an undisturbed run gives.
func (w *world) checkResult(m msg.Manifest) {
	c := w.known[string(m.Gang)]
	if (strings.HasPrefix(string(m.Gang), "warm-up-") || c.mute) && m.Artifact == nil {
		return
	}
	want := resultOf(string(m.Gang), c.steps).sum()
	if (m.Artifact == nil || m.Artifact.SHA256 != want) && !w.excused(c.run) {
		w.broken("gang %s has the result %+v, and should have %s", m.Gang, m.Artifact, want)
	}
}

// checkCheckpoint: a checkpoint has the shards of all ranks, after one step.
func (w *world) checkCheckpoint(m checkpoint.Manifest) {
	if len(m.Shards) != m.GPUs {
		w.broken("the checkpoint %v of %d ranks has %d shards", m.Point(), m.GPUs, len(m.Shards))
	}
	want := resultOf(string(m.Gang), m.Step)
	for i, s := range m.Shards {
		if has := w.blobs.shards[s.Key]; (s.Rank != i || has != (part{want, i})) && !w.excused(runner.Attempt{Gang: string(m.Gang), Number: m.Attempt}) {
			w.broken("shard %d of the checkpoint %v is not what rank %d has after an undisturbed run", i, m.Point(), i)
		}
	}
}

// After so many steps of a core its indexes, or all that its engine is made of, are rebuilt
// and compared.
const (
	indexEvery  = 64
	engineEvery = 2048
)

// stepped looks at a core after each of its steps.
func (w *world) stepped(t *term, out msg.Effects, happened ...msg.Input) msg.Effects {
	w.planted.stepped(t, happened)
	w.must(t.tape.turn(t.core))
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

// checkForecast: every state can be forecast.
func (w *world) checkForecast(t *term) {
	if t.core.View().ForecastNeed() == view.ForecastCurrent {
		return
	}
	_, err := t.core.View().ForecastJob().Run(func() bool { return false })
	w.must(err)
}

// checkEngine: an engine holds the GPUs that one holds which is made of the same state.
func (w *world) checkEngine(c *coordinator.Core) {
	rebuilt, err := scheduler.Restore(c.Engine())
	w.must(err)
	for _, n := range c.Cluster().Nodes() {
		if want := rebuilt.Cluster().Node(n.ID).Used(); n.Used() != want {
			w.broken("the engine holds the GPUs %v of %s, rebuilt %v", n.Used().Indexes(), n.ID, want.Indexes())
		}
	}
}

// atRest says what is not as it must be once the troubles are over; empty for nothing.
func (w *world) atRest() string {
	for _, key := range slices.Sorted(maps.Keys(w.store.pairs)) {
		kind, name, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
		switch value := w.store.pairs[key].Value; kind {
		case "gangs":
			if state := gang.State(field(value, "state")); !state.Terminal() {
				return fmt.Sprintf("gang %s is %s: %s", name, state, value)
			}
		case "lanes":
			return fmt.Sprintf("lane %s is %s", name, field(value, "state"))
		case "quarantine", "maintenance", "submitting":
			return fmt.Sprintf("there is still %s", key)
		}
	}
	for _, n := range w.nodes {
		for _, k := range n.keepers {
			return fmt.Sprintf("%s lives", k)
		}
	}
	if left := w.nomad.lanes(); len(left) > 0 {
		return fmt.Sprintf("Nomad has jobs of lanes %v", left)
	}
	for _, key := range slices.Sorted(maps.Keys(w.blobs.shards)) {
		id, _, _ := strings.Cut(strings.TrimPrefix(key, "checkpoints/"), "/")
		if w.undone.gangs[gang.ID(id)] {
			continue // Consul forgot who saved it; `gangd delete` removes it
		}
		if g := w.blobs.latestOf(gang.ID(id)); g.Saves && g.RetainedUntil > g.Times.Ended {
			continue // package lifetime, which is not simulated, removes it after its retain
		}
		return fmt.Sprintf("there is still %s of gang %s", key, id)
	}
	return ""
}

// checkEnds: every gang that was accepted has ended, well unless its user cancelled it, and
// is paid for once.
func (w *world) checkEnds() {
	for _, id := range slices.Sorted(maps.Keys(w.users.gangs)) {
		end := w.ended[id]
		wish := w.users.gangs[id]
		if end != gang.Succeeded && !(wish.cancelled && end == gang.Cancelled) {
			w.broken("gang %s has ended as %q: %s", id, end, w.store.value(prefix+gang.RecordKey(id)))
		}
	}
	charged := make(map[string]int64)
	used := make(map[string]int64)
	itemized := make(map[string]int64)
	for key, pair := range w.store.pairs {
		key = strings.TrimPrefix(key, prefix)
		switch kind, _, _ := strings.Cut(key, "/"); kind {
		case "charges":
			m, err := ledger.DecodeMonth(key, pair.Value)
			w.must(err)
			for _, millis := range m.GPUMillis {
				itemized[m.Tenant] += millis
			}
		case "ledger":
			a, err := gang.DecodeAccount(key, pair.Value)
			w.must(err)
			charged[a.Tenant] += a.GPUMillis
		case "gangs":
			r, err := gang.DecodeRecord(key, pair.Value)
			w.must(err)
			used[r.Tenant] += r.GPUMillis
		}
	}
	for id, g := range w.blobs.latest {
		if w.ended[id] != "" && w.store.value(prefix+gang.RecordKey(id)) == nil {
			used[g.Tenant] += g.GPUMillis
			w.counts["archived"]++
		}
	}
	for tenant := range used {
		if charged[tenant] != itemized[tenant] {
			w.broken("the accounts hold %v, and their months %v", charged, itemized)
		}
		if charged[tenant] != used[tenant] {
			w.broken("tenants were charged the GPU-milliseconds %v, and their gangs used %v", charged, used)
		}
	}
}
