package simtest

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// snapshot is a Consul snapshot, with the invariants' history at that time.
type snapshot struct {
	index    uint64
	pairs    map[string]*api.KVPair
	sessions []string
	ended    map[gang.ID]gang.State
	archived map[gang.ID]ganginfo.Status
}

func (s *store) save() snapshot {
	return snapshot{s.index, copyOf(s.pairs), slices.Sorted(maps.Keys(s.renewed)), maps.Clone(s.w.ended), maps.Clone(s.w.blobs.latest)}
}

func copyOf(pairs map[string]*api.KVPair) map[string]*api.KVPair {
	out := make(map[string]*api.KVPair, len(pairs))
	for key, pair := range pairs {
		copied := *pair
		out[key] = &copied
	}
	return out
}

// revivedSessionTTL is the longest time for which a restore can revive an expired session. The session ends again
// once Consul's agents have synced their checks.
const revivedSessionTTL = 10 * time.Second

// restore restores a snapshot, either into the same servers, whose index keeps growing, or into fresh ones.
func (s *store) restore(from snapshot, fresh bool) {
	s.pairs = copyOf(from.pairs)
	if fresh {
		s.index = from.index
	}
	s.advanceIndex()
	previous := s.renewed
	s.renewed = make(map[string]time.Time)
	for _, id := range from.sessions {
		renewed, alive := previous[id]
		s.renewed[id] = renewed
		if !alive {
			s.renewed[id] = s.w.now.Add(s.w.between(0, revivedSessionTTL))
			s.expire(id)
		}
	}
}

// rolledBack records what Consul has lost in restores, so that the invariants can allow for it.
type rolledBack struct {
	// gangs holds the gangs whose records were rolled back or lost. They may repeat their work.
	gangs map[gang.ID]bool
	// admitted holds the allocations that had been admitted before a restore.
	admitted map[string]bool
}

func newRolledBack() rolledBack { return rolledBack{make(map[gang.ID]bool), make(map[string]bool)} }

// scheduleRestore takes a snapshot of Consul and restores it some time later.
func (w *world) scheduleRestore() {
	saved := w.store.save()
	fresh := w.rng.IntN(2) == 0
	w.after(w.between(0, 40*time.Second), func() { w.restore(saved, fresh) })
}

func (w *world) restore(saved snapshot, fresh bool) {
	w.events++
	w.counts["Consul is restored"]++
	w.logf("Consul is restored to %v, in new servers: %v", saved.index, fresh)
	before := w.store.pairs
	w.store.restore(saved, fresh)
	w.rollBackHistory(before, saved)
	for _, a := range w.agents { // a restore ends all blocking queries
		if a.term != nil {
			a.term.epochChecked = time.Time{}
		}
	}
	w.after(w.between(time.Second, time.Minute), w.fixOrphans)
}

// fixOrphans simulates an operator running `gangd doctor -fix` once there is a leader.
func (w *world) fixOrphans() {
	t := w.leader()
	if t == nil || w.nomad.down || !t.core.View().Deciding() {
		w.after(10*time.Second, w.fixOrphans)
		return
	}
	for _, id := range slices.Sorted(maps.Keys(w.nomad.jobs)) {
		if lane := w.nomad.jobs[id].order.Lane; w.lane(lane).record == noRecord && !w.mutation.noOrphanPurge {
			w.counts["orphans stopped by doctor -fix"]++
			w.must(w.nomad.purge(id))
			w.nomad.emit(msg.LaneJobRemoved{Lane: lane})
		}
	}
}

// rollBackHistory resets the invariants' history to match the restored snapshot.
func (w *world) rollBackHistory(before map[string]*api.KVPair, saved snapshot) {
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if name, is := strings.CutPrefix(key, prefix+"gangs/"); is && !bytes.Equal(before[key].Value, w.store.value(key)) {
			w.rolledBack.gangs[gang.ID(name)] = true
		}
	}
	for id := range w.ended {
		if saved.ended[id] == "" {
			w.rolledBack.gangs[id] = true
		}
	}
	w.ended = maps.Clone(saved.ended)
	w.blobs.latest = maps.Clone(saved.archived)
	for id := range w.users.gangs {
		if saved.ended[id] == "" && w.store.value(prefix+gang.RecordKey(id)) == nil {
			w.counts["gangs lost in a restore"]++
			delete(w.users.gangs, id)
		}
	}
	for _, c := range w.running { // a corruption that was detected may now go unnoticed
		w.undetected[c.run.Gang] = w.undetected[c.run.Gang] || c.corruption.step > 0
	}
	w.rollBackLanes()
}

func (w *world) rollBackLanes() {
	for _, l := range w.lanes {
		if l.admitted != "" {
			w.rolledBack.admitted[l.admitted] = true
		}
		l.record = noRecord
		l.admitted = ""
		l.held = nil
	}
	clear(w.holders)
	var lanes []string
	for _, key := range slices.Sorted(maps.Keys(w.store.pairs)) {
		if strings.HasPrefix(key, prefix+"lanes/") {
			lanes = append(lanes, key)
		}
	}
	for _, key := range lanes {
		w.laneWritten(laneOf(key), w.store.value(key))
	}
	for _, key := range lanes {
		w.claimGPUs(laneOf(key), w.store.value(key))
	}
}

// laneOf returns the lane ID in a record's key.
func laneOf(key string) gang.LaneID { return gang.LaneID(key[strings.LastIndex(key, "/")+1:]) }

// simulateRestore restores Consul from a snapshot, possibly after a failover, with no other faults. Gangs that were
// running at both the snapshot and the restore must keep running.
func (w *world) simulateRestore() (violated string) {
	return w.catchViolation(func() {
		w.stopFaults()
		w.users.extraSteps = []int{0, 100, 400}[w.rng.IntN(3)]
		w.runWorkload(2+w.rng.IntN(6), 0)
		saved := w.store.save()
		before := w.runningAttempts()
		if t := w.leader(); t != nil && w.rng.IntN(2) == 0 {
			t.crash()
		}
		w.runFor(w.between(0, 5*time.Second))
		w.users.submit()
		w.runFor(w.between(0, 5*time.Second))
		still := w.runningAttempts()
		maps.DeleteFunc(still, func(id gang.ID, attempt int) bool { return before[id] != attempt })
		w.restore(saved, w.rng.IntN(2) == 0)
		// An idle leader must notice without a write of its own. The periodic record of capacity takes minutes.
		w.runFor(time.Minute)
		if t := w.leader(); t != nil && t.chain.Diverged(w.store.pairs[epochKey], w.store.pairs[headKey]) {
			w.failf("the leader has not noticed the restore of Consul after a minute")
		}
		w.runUntilIdle(10 * time.Minute)
		for _, id := range slices.Sorted(maps.Keys(still)) {
			w.counts["runs that survived a restore"]++
			decided := func(a gang.Attempt) bool { return a.N == still[id] && a.Cause != "" } // the scheduler stopped the attempt for another gang
			if r := w.blobs.latestRecord(id); r.Attempt != still[id] && !slices.ContainsFunc(r.Attempts, decided) {
				w.failf("gang %s ran its attempt %d when Consul was restored, and ended in attempt %d", id, still[id], r.Attempt)
			}
		}
		w.checkEnds()
	})
}

// runningAttempts returns the attempts of the gangs that Consul records as running, except those that can be preempted or resized.
func (w *world) runningAttempts() map[gang.ID]int {
	out := make(map[gang.ID]int)
	for id, submitted := range w.users.gangs {
		key := gang.RecordKey(id)
		if value := w.store.value(prefix + key); value != nil && submitted.spec.Tier != "background" && submitted.spec.Elastic == nil {
			if r, err := gang.DecodeRecord(key, value); err == nil && r.State == gang.Running {
				out[id] = r.Attempt
			}
		}
	}
	return out
}

func TestConsulRestore_RunningGangsContinue(t *testing.T) {
	if *seedFlag != 0 {
		replaySeed(t, (*world).simulateRestore)
		return
	}
	counts := make(map[string]int)
	for seed := uint64(1); seed <= 100; seed++ {
		w := newWorld(seed, mutation{})
		if violated := w.simulateRestore(); violated != "" {
			t.Fatalf("%s\n%s\nreproduce it with -drill.seed=%d", violated, w.trace.tail(), seed)
		}
		for what, n := range w.counts {
			counts[what] += n
		}
	}
	t.Logf("event counts: %v", counts)
	if counts["runs that survived a restore"] < 50 {
		t.Error("fewer than 50 gangs were running during a restore")
	}
}
