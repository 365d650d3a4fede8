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
)

// snapshot is what an operator has saved of Consul, and what the rules knew of it then.
type snapshot struct {
	index    uint64
	pairs    map[string]*api.KVPair
	sessions []string
	ended    map[gang.ID]gang.State
	kept     map[gang.ID]gang.Status
}

func (s *store) save() snapshot {
	return snapshot{s.index, copyOf(s.pairs), slices.Sorted(maps.Keys(s.heard)), maps.Clone(s.w.ended), maps.Clone(s.w.blobs.latest)}
}

func copyOf(pairs map[string]*api.KVPair) map[string]*api.KVPair {
	out := make(map[string]*api.KVPair, len(pairs))
	for key, pair := range pairs {
		copied := *pair
		out[key] = &copied
	}
	return out
}

// lateSession is for how long a session at most is there again that had ended: until
// Consul's agents have told which checks they have.
const lateSession = 10 * time.Second

// restore has Consul be what it was, in the same servers, whose indexes go on, or in new ones.
func (s *store) restore(from snapshot, fresh bool) {
	s.pairs = copyOf(from.pairs)
	if fresh {
		s.index = from.index
	}
	s.goOn()
	lived := s.heard
	s.heard = make(map[string]time.Time)
	for _, id := range from.sessions {
		heard, lives := lived[id]
		s.heard[id] = heard
		if !lives {
			s.heard[id] = s.w.now.Add(s.w.between(0, lateSession))
			s.expire(id)
		}
	}
}

// undone is what the rules know of what Consul has forgotten.
type undone struct {
	// gangs are those whose records were set back, or are gone: they may do again what they
	// have done.
	gangs map[gang.ID]bool
	// admitted are allocations that had been let in.
	admitted map[string]bool
}

func newUndone() undone { return undone{make(map[gang.ID]bool), make(map[string]bool)} }

// setBack has an operator restore Consul from what it was some time ago.
func (w *world) setBack() {
	saved := w.store.save()
	fresh := w.rng.IntN(2) == 0
	w.after(w.between(0, 40*time.Second), func() { w.restore(saved, fresh) })
}

func (w *world) restore(saved snapshot, fresh bool) {
	w.events++
	w.counts["Consul is set back"]++
	w.note("Consul is set back to %v, in new servers: %v", saved.index, fresh)
	before := w.store.pairs
	w.store.restore(saved, fresh)
	w.forget(before, saved)
	for _, a := range w.agents { // queries that wait end with a restore
		if a.term != nil {
			a.term.looked = time.Time{}
		}
	}
	w.after(w.between(time.Second, time.Minute), w.fixOrphans)
}

// fixOrphans has an operator run `gangd doctor -fix` once there is a leader.
func (w *world) fixOrphans() {
	t := w.leader()
	if t == nil || w.nomad.down || !t.core.View().Deciding() {
		w.after(10*time.Second, w.fixOrphans)
		return
	}
	for _, id := range slices.Sorted(maps.Keys(w.nomad.jobs)) {
		if lane := w.nomad.jobs[id].order.Lane; w.lane(lane).record == noRecord && !w.planted.noStrays {
			w.counts["orphans stopped by doctor -fix"]++
			w.must(w.nomad.purge(id))
			w.nomad.emit(msg.LaneJobRemoved{Lane: lane})
		}
	}
}

// forget has the rules go on from what Consul knows by now.
func (w *world) forget(before map[string]*api.KVPair, saved snapshot) {
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if name, is := strings.CutPrefix(key, prefix+"gangs/"); is && !bytes.Equal(before[key].Value, w.store.value(key)) {
			w.undone.gangs[gang.ID(name)] = true
		}
	}
	for id := range w.ended {
		if saved.ended[id] == "" {
			w.undone.gangs[id] = true
		}
	}
	w.ended = maps.Clone(saved.ended)
	w.blobs.latest = maps.Clone(saved.kept)
	for id := range w.users.gangs {
		if saved.ended[id] == "" && w.store.value(prefix+gang.RecordKey(id)) == nil {
			w.counts["gangs that Consul forgot"]++
			delete(w.users.gangs, id)
		}
	}
	for _, c := range w.running { // what was known to be wrong may be taken for right
		w.spoiled[c.run.Gang] = w.spoiled[c.run.Gang] || c.lie.step > 0
	}
	w.forgetLanes()
}

func (w *world) forgetLanes() {
	for _, l := range w.lanes {
		if l.admitted != "" {
			w.undone.admitted[l.admitted] = true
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
		w.hold(laneOf(key), w.store.value(key))
	}
}

// laneOf is the lane whose record lies at a key.
func laneOf(key string) gang.LaneID { return gang.LaneID(key[strings.LastIndex(key, "/")+1:]) }

// playSetBack has nothing go wrong, but that Consul is set back, and maybe another agent leads
// by then: what ran before and runs still goes on.
func (w *world) playSetBack() (broken string) {
	return w.breaks(func() {
		w.calm()
		w.users.longer = []int{0, 100, 400}[w.rng.IntN(3)]
		w.trouble(2+w.rng.IntN(6), 0)
		saved := w.store.save()
		before := w.runs()
		if t := w.leader(); t != nil && w.rng.IntN(2) == 0 {
			t.crash()
		}
		w.pass(w.between(0, 5*time.Second))
		w.users.submit()
		w.pass(w.between(0, 5*time.Second))
		still := w.runs()
		maps.DeleteFunc(still, func(id gang.ID, attempt int) bool { return before[id] != attempt })
		w.restore(saved, w.rng.IntN(2) == 0)
		w.rest(10 * time.Minute)
		for _, id := range slices.Sorted(maps.Keys(still)) {
			w.counts["runs that outlived it"]++
			decided := func(a gang.Attempt) bool { return a.N == still[id] && a.Cause != "" } // for another gang
			if r := w.blobs.latestOf(id); r.Attempt != still[id] && !slices.ContainsFunc(r.Attempts, decided) {
				w.broken("gang %s ran its attempt %d when Consul was set back, and ended in attempt %d", id, still[id], r.Attempt)
			}
		}
		w.checkEnds()
	})
}

// runs are the gangs that run, by what Consul knows, with their attempts: those that are not
// stopped for others, nor to change their size.
func (w *world) runs() map[gang.ID]int {
	out := make(map[gang.ID]int)
	for id, wish := range w.users.gangs {
		key := gang.RecordKey(id)
		if value := w.store.value(prefix + key); value != nil && wish.spec.Tier != "background" && wish.spec.Elastic == nil {
			if r, err := gang.DecodeRecord(key, value); err == nil && r.State == gang.Running {
				out[id] = r.Attempt
			}
		}
	}
	return out
}

func TestWhatRunsGoesOnWhenConsulIsSetBack(t *testing.T) {
	if *again != 0 {
		playAgain(t, (*world).playSetBack)
		return
	}
	counts := make(map[string]int)
	for seed := uint64(1); seed <= 100; seed++ {
		w := newWorld(seed, planted{})
		if broken := w.playSetBack(); broken != "" {
			t.Fatalf("%s\n%s\nplay it again with -drill.seed=%d", broken, w.story.tail(), seed)
		}
		for what, n := range w.counts {
			counts[what] += n
		}
	}
	t.Logf("what happened: %v", counts)
	if counts["runs that outlived it"] < 50 {
		t.Error("too few gangs ran meanwhile")
	}
}
