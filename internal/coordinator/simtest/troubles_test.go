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

// troubles says how often what goes wrong of itself: once in so many times, 0 for never.
type troubles struct {
	crash       int // of an agent, at each write and each action
	lost        int // messages that are not in a stream
	eventsLost  int // Nomad's stream breaks at an event
	eventsTwice int
	replaced    int // Nomad places a lane's job anew when its allocation has ended
	unsaved     int // a rank cannot write its shard, or a node misreads a checkpoint
	// setBack: Consul may be restored from a snapshot.
	setBack bool
}

// drawTroubles gives each play its own: some find what others hide.
func (w *world) drawTroubles() troubles {
	some := func(n int) int { return []int{0, n, 10 * n}[w.rng.IntN(3)] }
	return troubles{crash: some(300), lost: some(100), eventsLost: some(30), eventsTwice: some(10), replaced: some(3), unsaved: some(10), setBack: w.rng.IntN(4) == 0}
}

// crashes may end an agent here and now.
func (w *world) crashes(a *agent) bool {
	if !w.oneIn(w.troubles.crash) {
		return false
	}
	a.crash()
	return true
}

// disturb does one bad thing.
func (w *world) disturb() {
	w.events++
	a := w.agents[w.rng.IntN(len(w.agents))]
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	switch w.rng.IntN(31) {
	case 0:
		a.crash()
	case 1, 2:
		a.pause(w.between(100*time.Millisecond, 20*time.Second))
	case 3:
		w.part(a.place, atConsul)
	case 4:
		w.part(a.place, n.place)
	case 5:
		w.part(a.place, atNomad)
	case 6:
		w.part(n.place, atNomad)
	case 7: // a node is cut off from all
		w.counts["nodes cut off"]++
		for p := range w.net.cut {
			w.part(n.place, place(p))
		}
	case 8:
		n.crash(w.between(time.Second, 40*time.Second))
	case 9:
		w.killAtWork()
	case 10:
		w.hangRank()
	case 11: // an operator stops a lane's job
		if k := w.anyKeeper(); k != nil && !k.al.job.purged {
			w.counts["jobs stopped"]++
			w.nomad.stopJob(k.al.job.id)
		}
	case 12:
		w.storesAway()
	case 13:
		w.noticeFor(n)
	case 14:
		w.computeWrongly()
	case 15:
		w.counts["templates changed"]++
		w.nomad.changeTemplates()
	case 16:
		w.failGPU(n)
	case 17:
		w.closeNode(n)
	case 18:
		w.nomad.down = true
		w.after(w.between(100*time.Millisecond, 20*time.Second), func() { w.nomad.down = false })
	case 19:
		w.users.hold()
	case 20: // Nomad takes the room of a lane
		if k := w.anyKeeper(); k != nil && !k.al.stop {
			w.counts["lanes preempted by Nomad"]++
			w.nomad.preempt(k.al)
		}
	case 21: // a node leaves the pool, and comes back
		n.outside = true
		n.changed()
		w.after(w.between(100*time.Millisecond, 40*time.Second), func() {
			n.outside = false
			n.changed()
		})
	case 22:
		w.damage()
	case 23:
		if w.troubles.setBack {
			w.setBack()
		}
	case 24:
		w.partMany(a)
	case 29:
		w.isolate(n, w.between(10*time.Second, 4*time.Minute))
	case 30:
		w.stopAgents(w.between(time.Second, 3*time.Minute))
	case 27, 28:
		w.reload()
	default:
		w.outage(n)
	}
}

// partMany cuts all nodes but one or two off from an agent, or from all, for the same time. Meanwhile one may die
// that leads.
func (w *world) partMany(a *agent) {
	w.counts["most nodes cut off"]++
	from := []*agent{a}
	if w.rng.IntN(2) == 0 {
		from = w.agents
	}
	left := w.nodes[w.rng.IntN(len(w.nodes))]
	last := w.nodes[w.rng.IntN(len(w.nodes))]
	span := w.between(time.Second, 30*time.Second)
	oneWay := w.rng.IntN(4) == 0
	for _, a := range from {
		for _, n := range w.nodes {
			if n != left && n != last {
				w.partFor(a.place, n.place, oneWay, span)
			}
		}
	}
	if t := w.leader(); t != nil && w.rng.IntN(2) == 0 {
		w.after(w.between(0, span), t.agent.crash)
	}
}

// killAtWork kills a rank, or its keeper.
func (w *world) killAtWork() {
	if k := w.anyKeeper(); k != nil && len(k.ranks) > 0 && w.rng.IntN(3) > 0 {
		w.counts["ranks die"]++
		r := k.ranks[w.rng.IntN(len(k.ranks))]
		w.note("rank %d of %s is killed", r.local, k)
		r.exit(process.Exit{Code: 137, Signal: syscall.SIGKILL}, true)
	} else if k != nil {
		w.counts["keepers die"]++
		k.kill()
	}
}

// hangRank has a rank hang in a system call, at the end of which a kill takes effect.
func (w *world) hangRank() {
	if k := w.anyKeeper(); k != nil && len(k.ranks) > 0 {
		r := k.ranks[w.rng.IntN(len(k.ranks))]
		w.counts["ranks hang"]++
		w.note("rank %d of %s hangs", r.local, k)
		r.hung = true
		w.after(w.between(time.Second, 2*time.Minute), r.unblock)
	}
}

// storesAway has Consul elect a leader, or the blob store be away.
func (w *world) storesAway() {
	if w.rng.IntN(2) == 0 {
		w.store.electing = true
		w.after(w.between(100*time.Millisecond, 8*time.Second), func() { w.store.electing = false })
	} else {
		w.blobs.down = true
		w.after(w.between(100*time.Millisecond, 20*time.Second), func() { w.blobs.down = false })
	}
}

// noticeFor says that a node will be taken away, which is not so.
func (w *world) noticeFor(n *node) {
	n.notice = &linkpb.SpotNotice{LeftMillis: uint64(w.rng.IntN(30_000)), Reason: "spot"}
	n.helloAgain()
	w.after(w.between(10*time.Second, 60*time.Second), func() {
		n.notice = nil
		n.helloAgain()
	})
}

// computeWrongly has a rank compute its next step wrongly. A gang that this happens to in
// three attempts has a wrong program, as far as gangd can tell, and fails.
func (w *world) computeWrongly() {
	if k := w.anyKeeper(); k != nil && k.run != nil && !k.run.over && !k.mute() && k.run.world > 2 && k.run.lie.step == 0 && w.lies[k.run.run.Gang] < 2 {
		w.counts["ranks compute wrongly"]++
		w.lies[k.run.run.Gang]++
		k.run.lie = lie{step: k.run.from + len(k.run.states), rank: k.run.first + w.rng.IntN(len(k.run.ranks)), unheard: k.run.unheard()}
		if !k.run.isHeard() {
			k.run.lie.unheard = -1
		}
		w.note("rank %d of %v computes step %d wrongly", k.run.lie.rank, k.run.run, k.run.lie.step)
	}
}

// failGPU has a GPU fall ill, and get well.
func (w *world) failGPU(n *node) {
	w.counts["GPUs fail"]++
	gpu := w.rng.IntN(gpusPerNode)
	n.fails(gpu, true)
	w.after(w.between(time.Second, 90*time.Second), func() { n.fails(gpu, false) })
}

// closeNode has an operator close a node, or plan to.
func (w *world) closeNode(n *node) {
	if w.rng.IntN(2) == 0 {
		n.closed = true
		n.changed()
		w.after(w.between(time.Second, 60*time.Second), func() {
			n.closed = false
			n.changed()
		})
	} else if t := w.leader(); t != nil {
		from := w.now.Add(w.between(0, 20*time.Second))
		t.observe(msg.WindowRequest{Window: gang.Window{Name: "w", Nodes: []string{n.id}, From: from.UnixMilli(), Until: from.Add(w.between(time.Second, 30*time.Second)).UnixMilli()}})
	}
}

// damage spoils the record of a lane, which the next leader finds so.
func (w *world) damage() {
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
	w.note("%s is damaged", key)
	w.store.goOn()
	w.store.put(key, []byte(damaged))
	w.lane(laneOf(key)).damaged = true
	w.release(laneOf(key))
	for _, a := range w.agents {
		if a.term != nil {
			a.crash()
		}
	}
}

// damaged is what a record is whose disk has failed.
const damaged = "{"

// part cuts two places off from each other for a time, or one way only.
func (w *world) part(a, b place) {
	if a != b {
		w.partFor(a, b, w.rng.IntN(4) == 0, w.between(100*time.Millisecond, 30*time.Second))
	}
}

func (w *world) partFor(a, b place, oneWay bool, span time.Duration) {
	w.note("nothing gets from place %d to %d (one way: %v)", a, b, oneWay)
	w.net.part(a, b, true, oneWay)
	w.after(span, func() { w.net.part(a, b, false, false) })
}

// anyKeeper is one that lives, if there is one: rather one whose ranks are at work.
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

func (n *node) helloAgain() {
	if st := n.driver.stream; n.up && st != nil {
		n.hello(st)
	}
}

// calm ends all troubles.
func (w *world) calm() {
	w.note("the troubles are over")
	w.troubles = troubles{}
	w.net.loses = 0
	w.net.heal()
}
