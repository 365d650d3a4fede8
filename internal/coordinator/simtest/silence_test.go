package simtest

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// isolate cuts a node off from the agents and Nomad, but not from its peers or the blob store.
func (w *world) isolate(n *node, span time.Duration) {
	w.counts["nodes isolated"]++
	w.partitionFor(n.place, atNomad, false, span)
	for _, a := range w.agents {
		w.partitionFor(n.place, a.place, false, span)
	}
}

// simulateIsolation isolates a node whose gang finishes after lost_after, and returns the violated invariant, if any.
func (w *world) simulateIsolation() string {
	s := newScenario(w, false)
	return w.catchViolation(func() {
		s.run(fault{
			victim: func(sub *submission) {
				usesRunner(sub)
				sub.spec.Tier = "interactive"
			},
			inject: func(s *scenario) { s.isolate(s.failingNode(), forever) },
		})
	})
}

// stopAgents freezes all agents.
func (w *world) stopAgents(span time.Duration) {
	w.counts["all agents stopped"]++
	for _, a := range w.agents {
		a.pause(span)
	}
}

func (n *node) liveLanes() *linkpb.LiveLanes {
	live := new(linkpb.LiveLanes)
	for _, k := range n.keepers {
		live.Lanes = append(live.Lanes, string(k.lane))
	}
	live.Lanes = append(live.Lanes, n.unflushedLanes...)
	return live
}

func (n *node) repeatHello() {
	n.w.after(helloInterval, n.repeatHello)
	n.resendHello()
}

func (k *keeper) writable() bool {
	return k.w.mutation.noGate || k.w.now.Before(k.machine.WritableUntil())
}

// whenWritable models the keeper's write gate: it delays a write to the blob store until the keeper has recent
// contact with the leader.
func (k *keeper) whenWritable(write func()) {
	if k.writable() {
		write()
		return
	}
	k.w.counts["writes that wait for the leader"]++
	k.gated = append(k.gated, write)
}

// checkWrite checks that a keeper changes nothing in the blob store once its lane is lost.
func (w *world) checkWrite(k *keeper) {
	l := w.lane(k.lane)
	if l.record == string(gang.LaneLost) && !l.damaged && !k.dead && !w.faultRates.restores && !w.rolledBack.admitted[k.alloc.id] && k.stream == nil {
		w.failf("%s writes to the blob store, although its lane is lost", k)
	}
}

// checkVolume checks that two attempts of a gang with a writable volume never run at once, unless the keeper of the
// earlier one is itself stopped.
func (w *world) checkVolume(k *keeper, run runner.Attempt) {
	if len(k.cfg.Mounts) == 0 || w.rolledBack.gangs[gang.ID(run.Gang)] {
		return
	}
	for _, n := range w.nodes {
		for _, other := range n.keepers {
			s := other.run
			if s == nil || s.over || !slices.ContainsFunc(s.ranks, (*rank).isAlive) || other.ending || other.frozen || other.suspended || s.run.Gang != run.Gang || s.run.Number >= run.Number || w.lane(other.lane).damaged {
				continue
			}
			w.failf("%s starts %v while %s runs %v on the same volume", k, run, other, s.run)
		}
	}
}

// thaw resumes a paused attempt, and checks that its successor has not started.
func (k *keeper) thaw() {
	k.w.counts["writers resumed"]++
	run := k.run.run
	if latest := k.w.latestAttempt[run.Gang].run; latest.Number > run.Number && !k.w.rolledBack.gangs[gang.ID(run.Gang)] {
		k.w.failf("%s resumes %v after %v has begun on the same volume", k, run, latest)
	}
	k.frozen = false
	k.w.after(k.w.delay(), k.run.advance)
}

// Neither silence shorter than lost_after nor an outage of the agents restarts a running gang.
func TestSilence_RestartsNothing(t *testing.T) {
	const minSeeds, maxSeeds = 10, 200 // only about one seed in 16 pauses and resumes a gang that writes to a volume
	unseen := []string{"nodes isolated", "all agents stopped", "writes that wait for the leader", "writers resumed"}
	for seed := uint64(1); seed <= minSeeds || len(unseen) > 0; seed++ {
		if seed > maxSeeds {
			t.Fatalf("never simulated: %q", unseen)
		}
		w := newWorld(seed, mutation{})
		w.stopFaults()
		if violated := w.catchViolation(w.runWithSilence); violated != "" {
			t.Fatalf("seed %d: %s\n%s", seed, violated, w.trace.tail())
		}
		unseen = slices.DeleteFunc(unseen, func(what string) bool { return w.counts[what] > 0 })
	}
}

func (w *world) runWithSilence() {
	w.users.extraSteps = 100
	if w.seed%4 == 1 { // in these worlds gangs write to a volume, and must run for longer than lost_after
		w.users.extraSteps = 1500
	}
	w.runFor(10 * time.Second)
	for range 5 {
		w.users.submit()
		w.runFor(w.between(2*time.Second, 5*time.Second))
		span := w.between(time.Second, 8*time.Second)
		if w.oneIn(2) {
			w.isolate(w.nodes[w.rng.IntN(len(w.nodes))], span)
		} else {
			span = w.between(time.Second, 20*time.Minute)
			w.stopAgents(span)
		}
		w.runFor(span + 20*time.Second)
	}
	w.runUntilIdle(time.Hour)
	w.checkEnds()
	for id := range w.users.gangs {
		rec := w.blobs.latestRecord(id)
		for _, a := range rec.Attempts {
			if rec.Failures > 0 || a.Started != 0 && a.Failure != "" {
				w.failf("gang %s was restarted: %+v", id, rec.Attempts)
			}
		}
	}
}
