package simtest

import (
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/process"
)

// faultRates holds the probabilities of random faults, each as one in N. Zero disables a fault.
type faultRates struct {
	crash               int // an agent crashes, at each write and each action
	messagesLost        int // a message outside a stream is lost
	eventsLost          int // Nomad's stream breaks at an event
	eventsTwice         int
	allocationsReplaced int // Nomad replaces a lane's allocation that has ended
	checkpointErrors    int // a rank cannot write its shard, or a node misreads a checkpoint
	// restores allows Consul to be restored from a snapshot.
	restores bool
}

// drawFaultRates picks different rates for each simulation, because frequent faults can hide the effects of others.
func (w *world) drawFaultRates() faultRates {
	some := func(n int) int { return []int{0, n, 10 * n}[w.rng.IntN(3)] }
	return faultRates{crash: some(300), messagesLost: some(100), eventsLost: some(30), eventsTwice: some(10), allocationsReplaced: some(3), checkpointErrors: some(10), restores: w.rng.IntN(4) == 0}
}

// maybeCrash crashes the agent at random, and reports whether it did.
func (w *world) maybeCrash(a *agent) bool {
	if !w.oneIn(w.faultRates.crash) {
		return false
	}
	a.crash()
	return true
}

// injectFault injects one random fault.
func (w *world) injectFault() {
	w.events++
	a := w.agents[w.rng.IntN(len(w.agents))]
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	switch w.rng.IntN(31) {
	case 0:
		a.crash()
	case 1, 2:
		a.pause(w.between(100*time.Millisecond, 20*time.Second))
	case 3:
		w.partition(a.place, atConsul)
	case 4:
		w.partition(a.place, n.place)
	case 5:
		w.partition(a.place, atNomad)
	case 6:
		w.partition(n.place, atNomad)
	case 7: // a node is cut off from everything
		w.counts["nodes cut off"]++
		for p := range w.net.cut {
			w.partition(n.place, place(p))
		}
	case 8:
		n.crash(w.between(time.Second, 40*time.Second))
	case 9:
		w.killProcess()
	case 10:
		w.hangRank()
	case 11: // an operator stops a lane's job
		if k := w.anyKeeper(); k != nil && !k.alloc.job.purged {
			w.counts["jobs stopped"]++
			w.nomad.stopJob(k.alloc.job.id)
		}
	case 12:
		w.startStoreOutage()
	case 13:
		w.sendFalseSpotNotice(n)
	case 14:
		w.corruptStep()
	case 15:
		w.counts["templates changed"]++
		w.nomad.changeTemplates()
	case 16:
		w.failGPU(n)
	case 17:
		w.makeNodeUnavailable(n)
	case 18:
		w.nomad.down = true
		w.after(w.between(100*time.Millisecond, 20*time.Second), func() { w.nomad.down = false })
	case 19:
		w.users.hold()
	case 20: // Nomad preempts a lane
		if k := w.anyKeeper(); k != nil && !k.alloc.stop {
			w.counts["lanes preempted by Nomad"]++
			w.nomad.preempt(k.alloc)
		}
	case 21: // a node leaves the pool, and comes back
		n.outsidePool = true
		n.emitChange()
		w.after(w.between(100*time.Millisecond, 40*time.Second), func() {
			n.outsidePool = false
			n.emitChange()
		})
	case 22:
		w.corruptRecord()
	case 23:
		if w.faultRates.restores {
			w.scheduleRestore()
		}
	case 24:
		w.partitionMostNodes(a)
	case 29:
		w.isolate(n, w.between(10*time.Second, 4*time.Minute))
	case 30:
		w.stopAgents(w.between(time.Second, 3*time.Minute))
	case 27, 28:
		w.reload()
	default:
		w.startOutage(n)
	}
}

// partitionMostNodes cuts all but one or two nodes off from one agent, or from all agents, for the same duration. The
// leader may crash meanwhile.
func (w *world) partitionMostNodes(a *agent) {
	w.counts["most nodes cut off"]++
	from := []*agent{a}
	if w.rng.IntN(2) == 0 {
		from = w.agents
	}
	connectedA := w.nodes[w.rng.IntN(len(w.nodes))]
	connectedB := w.nodes[w.rng.IntN(len(w.nodes))]
	span := w.between(time.Second, 30*time.Second)
	oneWay := w.rng.IntN(4) == 0
	for _, a := range from {
		for _, n := range w.nodes {
			if n != connectedA && n != connectedB {
				w.partitionFor(a.place, n.place, oneWay, span)
			}
		}
	}
	if t := w.leader(); t != nil && w.rng.IntN(2) == 0 {
		w.after(w.between(0, span), t.agent.crash)
	}
}

// killProcess kills a rank or its keeper.
func (w *world) killProcess() {
	if k := w.anyKeeper(); k != nil && len(k.ranks) > 0 && w.rng.IntN(3) > 0 {
		w.counts["ranks die"]++
		r := k.ranks[w.rng.IntN(len(k.ranks))]
		w.logf("rank %d of %s is killed", r.local, k)
		r.exit(process.Exit{Code: 137, Signal: syscall.SIGKILL}, true)
	} else if k != nil {
		w.counts["keepers die"]++
		k.kill()
	}
}

// hangRank makes a rank hang in a system call. A kill takes effect when the call returns.
func (w *world) hangRank() {
	if k := w.anyKeeper(); k != nil && len(k.ranks) > 0 {
		r := k.ranks[w.rng.IntN(len(k.ranks))]
		w.counts["ranks hang"]++
		w.logf("rank %d of %s hangs", r.local, k)
		r.hung = true
		w.after(w.between(time.Second, 2*time.Minute), r.unblock)
	}
}

// startStoreOutage starts a Consul election or a blob store outage.
func (w *world) startStoreOutage() {
	if w.rng.IntN(2) == 0 {
		w.store.electing = true
		w.after(w.between(100*time.Millisecond, 8*time.Second), func() { w.store.electing = false })
	} else {
		w.blobs.down = true
		w.after(w.between(100*time.Millisecond, 20*time.Second), func() { w.blobs.down = false })
	}
}

// sendFalseSpotNotice sends a spot notice for a node that is never reclaimed.
func (w *world) sendFalseSpotNotice(n *node) {
	n.notice = &linkpb.SpotNotice{LeftMillis: uint64(w.rng.IntN(30_000)), Reason: "spot"}
	n.resendHello()
	w.after(w.between(10*time.Second, 60*time.Second), func() {
		n.notice = nil
		n.resendHello()
	})
}

// corruptStep makes a rank miscompute its next step. It does so at most twice per gang, because gangd blames the
// program after three attempts and fails the gang.
func (w *world) corruptStep() {
	if k := w.anyKeeper(); k != nil && k.run != nil && !k.run.over && !k.noProtocol() && k.run.world > 2 && k.run.corruption.step == 0 && w.corruptions[k.run.run.Gang] < 2 {
		w.counts["ranks compute wrongly"]++
		w.corruptions[k.run.run.Gang]++
		k.run.corruption = corruption{step: k.run.from + len(k.run.states), rank: k.run.firstRank + w.rng.IntN(len(k.run.ranks)), reportGaps: k.run.reportGaps()}
		if !k.run.leaderReceivesAll() {
			k.run.corruption.reportGaps = -1
		}
		w.logf("rank %d of %v computes step %d wrongly", k.run.corruption.rank, k.run.run, k.run.corruption.step)
	}
}

// failGPU makes a GPU fail and later recover.
func (w *world) failGPU(n *node) {
	w.counts["GPUs fail"]++
	gpu := w.rng.IntN(gpusPerNode)
	n.setGPUFailed(gpu, true)
	w.after(w.between(time.Second, 90*time.Second), func() { n.setGPUFailed(gpu, false) })
}

// makeNodeUnavailable makes a node ineligible, reserves it for a tenant, or schedules a maintenance window for it.
func (w *world) makeNodeUnavailable(n *node) {
	if how := w.rng.IntN(3); how == 0 {
		w.reserveNode(n)
	} else if how == 1 {
		n.ineligible = true
		n.emitChange()
		w.after(w.between(time.Second, 60*time.Second), func() {
			n.ineligible = false
			n.emitChange()
		})
	} else if t := w.leader(); t != nil {
		from := w.now.Add(w.between(0, 20*time.Second))
		t.observe(msg.WindowRequest{Window: gang.Window{Name: "w", Nodes: []string{n.id}, From: from.UnixMilli(), Until: from.Add(w.between(time.Second, 30*time.Second)).UnixMilli()}})
	}
}

// corruptRecord corrupts a lane's record and crashes the leader, so that the next leader reads it.
func (w *world) corruptRecord() {
	var lanes []string
	for key := range w.store.pairs {
		if strings.HasPrefix(key, prefix+"lanes/") {
			lanes = append(lanes, key)
		}
	}
	if len(lanes) == 0 {
		return
	}
	slices.Sort(lanes)
	key := lanes[w.rng.IntN(len(lanes))]
	w.counts["records damaged"]++
	w.logf("%s is damaged", key)
	w.store.advanceIndex()
	w.store.put(key, []byte(corruptValue))
	w.lane(laneOf(key)).damaged = true
	w.releaseGPUs(laneOf(key))
	for _, a := range w.agents {
		if a.term != nil {
			a.crash()
		}
	}
}

// corruptValue is the content of a corrupted record.
const corruptValue = "{"

// partition cuts the route between two places for a random time, sometimes in one direction only.
func (w *world) partition(a, b place) {
	if a != b {
		w.partitionFor(a, b, w.rng.IntN(4) == 0, w.between(100*time.Millisecond, 30*time.Second))
	}
}

func (w *world) partitionFor(a, b place, oneWay bool, span time.Duration) {
	w.logf("the route from place %d to %d is cut (one way: %v)", a, b, oneWay)
	w.net.setCut(a, b, true, oneWay)
	w.after(span, func() { w.net.setCut(a, b, false, false) })
}

// anyKeeper returns a random live keeper, preferably a busy one, or nil if there is none.
func (w *world) anyKeeper() *keeper {
	var all, busy []*keeper
	for _, n := range w.nodes {
		for _, k := range n.keepers {
			all = append(all, k)
			if k.run != nil && !k.run.over {
				busy = append(busy, k)
			}
		}
	}
	if len(busy) > 0 {
		all = busy
	}
	if len(all) == 0 {
		return nil
	}
	return all[w.rng.IntN(len(all))]
}

func (n *node) resendHello() {
	if st := n.driver.stream; n.up && st != nil {
		n.sendHello(st)
	}
}

// stopFaults disables random faults and heals the network.
func (w *world) stopFaults() {
	w.logf("the faults have stopped")
	w.faultRates = faultRates{}
	w.net.lossOneIn = 0
	w.net.heal()
}
