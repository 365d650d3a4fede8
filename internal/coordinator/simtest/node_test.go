package simtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	gpusPerNode  = 8
	nodesPerLeaf = 2
	model        = "H100-80GB"
	memoryMiB    = 81559
)

// standing is what Nomad's servers say of a node.
type standing int

const (
	ready standing = iota
	down
)

// node is a machine: its GPUs, who uses them, its Nomad client with gangd's plugins, and
// keepers.
type node struct {
	w      *world
	number int
	place  place
	id     string
	uuids  []string
	up     bool
	boot   int
	// users are the keepers whose ranks live on each GPU.
	users   [gpusPerNode]*keeper
	keepers []*keeper
	// driver, device are the streams of its plugins. The device plugin tells its GPUs and goes, and
	// tells them again after a pause, if nothing was told since.
	driver, device *client
	pause          time.Duration
	tellings       int
	notice         *linkpb.SpotNotice
	// sick are GPUs that have failed, shown those that Nomad's servers know of.
	sick, shown [gpusPerNode]bool
	// closed: an operator lets nothing new start there.
	closed bool
	// outside: it has left gangd's pool.
	outside bool
	// diskFull: state_dir has no space. problem is the result of the latest self-check.
	diskFull bool
	problem  string
	defects  defects
	// unflushedLanes are the lanes whose writes the file server may lack.
	unflushedLanes []string
	spool          spool

	nomadSays   standing
	heard       time.Time // by Nomad's servers
	allocations []*allocation
}

func newNode(w *world, number int, at place) *node {
	n := &node{w: w, number: number, place: at, id: fmt.Sprintf("node-%d", number), heard: w.now}
	for g := range gpusPerNode {
		n.uuids = append(n.uuids, fmt.Sprintf("GPU-%d-%d", number, g))
	}
	return n
}

func (n *node) String() string { return n.id }

func (n *node) view() msg.NodeView {
	v := msg.NodeView{
		ID: n.id, Name: "client-" + n.id[len("node-"):], Ready: n.nomadSays == ready, Down: n.nomadSays == down, Eligible: !n.closed,
		Domains: []string{fmt.Sprintf("l%d", n.number/nodesPerLeaf)}, Devices: make(map[string]msg.GPUView),
	}
	for i, u := range n.uuids {
		v.Devices[u] = msg.GPUView{UUID: u, Index: i, Model: model, MemoryMiB: memoryMiB, Healthy: !n.shown[i]}
	}
	return v
}

// changed has Nomad tell of the node, or that it is none of gangd's.
func (n *node) changed() {
	if n.outside {
		n.w.nomad.emit(msg.NodeRemoved{ID: n.id})
		return
	}
	n.w.nomad.emit(msg.NodeChanged{Node: n.view()})
}

// start boots the node.
func (n *node) start() {
	n.up = true
	n.boot++
	n.unflushedLanes = nil
	n.startPlugins()
	for _, al := range n.allocations { // what ran is gone
		if k := al.keeper; k != nil {
			n.report(func() { n.w.nomad.taskEnded(al, true, "its task was lost when the node went down") })
		}
	}
}

// startPlugins starts the plugins that are not running.
func (n *node) startPlugins() {
	newPlugin := func() *client {
		c := &client{node: n, wait: backoffMin}
		c.alive = func() bool { return !c.exited }
		c.take = func(o *linkpb.KeeperOrder) { c.redirected(o.GetLeader()) }
		c.connect()
		return c
	}
	if n.device == nil || n.device.exited {
		n.device = newPlugin()
		n.pause = retellFirst
		n.device.opened = n.inventory
	}
	if n.driver == nil || n.driver.exited {
		n.driver = newPlugin()
		n.driver.opened = n.hello
	}
}

// hello says what the driver plugin says of its node.
func (n *node) hello(st *stream) {
	hello := &linkpb.NodeHello{Protocol: link.Protocol, GpuUuids: n.uuids, Spot: n.notice != nil, Notice: n.notice, Live: n.liveLanes(), Problem: n.problem}
	hello.Address = n.id
	hello.Uploads = slices.Clone(n.spool.uploads)
	hello.Exits = n.recordedExits()
	n.driver.say(st, func() { st.server.hear(link.DriverHello{Hello: hello}) })
	n.reportCache(st)
}

// inventory says what the device plugin says of the GPUs.
func (n *node) inventory(st *stream) {
	gpus := n.gpus()
	n.device.say(st, func() {
		st.server.hear(link.Inventory{GPUs: gpus})
		if st.server.leader.Self {
			st.told = true
			st.server.drop(st)
		}
	})
}

func (n *node) tellLater() {
	n.tellings++
	this := n.tellings
	alive := n.device.alive
	pause := n.w.between(n.pause/2, n.pause)
	n.pause = min(4*n.pause, retellMost)
	n.w.after(pause, func() {
		if alive() && n.tellings == this {
			n.device.connect()
		}
	})
}

// fails has a GPU fall ill, or get well. Nomad's servers hear of it seconds later.
func (n *node) fails(gpu int, ill bool) {
	n.sick[gpu] = ill
	n.pause = retellFirst
	if st := n.device.stream; n.up && st != nil {
		n.inventory(st)
	} else if n.up {
		n.device.connect()
	}
	n.w.after(n.w.between(5*time.Second, 10*time.Second), func() {
		n.shown = n.sick
		n.changed()
	})
}

func (n *node) gpus() []*linkpb.Gpu {
	out := make([]*linkpb.Gpu, len(n.uuids))
	for i, u := range n.uuids {
		out[i] = &linkpb.Gpu{Uuid: u, Index: uint32(i), Model: model, MemoryMib: memoryMiB, Healthy: !n.sick[i], Failed: n.sick[i]}
		if n.sick[i] {
			out[i].Reason = "XID 79"
		}
		if n.defects.foreignUse[i] {
			out[i].ForeignUse = "process 4711"
			out[i].ForeignUseCertain = true
		}
	}
	return out
}

// crash ends all that runs on the node, for a time.
func (n *node) crash(d time.Duration) {
	if !n.up {
		return
	}
	n.w.events++
	n.w.counts["nodes crash"]++
	n.w.note("%s crashes, for %v", n, d)
	n.device.vanish()
	n.driver.vanish()
	n.device.exited = true
	n.driver.exited = true
	for _, k := range slices.Clone(n.keepers) {
		k.vanish()
		k.die()
	}
	n.up = false
	n.users = [gpusPerNode]*keeper{}
	n.w.after(d, n.start)
}

// beat tells Nomad's servers that the client lives, or has them notice that it does not.
func (n *node) beat() {
	n.w.after(time.Second, n.beat)
	o := n.w.nomad
	switch {
	case n.reaches(atNomad) && !n.defects.clientDown:
		n.heard = n.w.now
		if n.nomadSays == down {
			n.nomadSays = ready
			n.w.events++
			n.changed()
		}
	case n.nomadSays == ready && n.w.now.Sub(n.heard) > heartbeat:
		n.w.events++
		n.w.counts["nodes given up by Nomad"]++
		o.nodeLost(n)
	}
}

func (n *node) reaches(p place) bool {
	return n.up && !n.w.net.cut[n.place][p] && !n.w.net.cut[p][n.place]
}

// hear has the client learn something of Nomad's servers, which it asks until it does.
func (n *node) hear(do func()) {
	n.w.after(n.w.delay(), func() {
		if !n.reaches(atNomad) || n.defects.clientDown || n.driver.exited {
			n.w.after(500*time.Millisecond, func() { n.hear(do) })
			return
		}
		n.w.events++
		do()
	})
}

// report has Nomad's servers learn something of the client.
func (n *node) report(do func()) { n.hear(do) }

// startTask is what the driver plugin does for an allocation.
func (n *node) startTask(al *allocation) {
	if al.stop || al.keeper != nil {
		return
	}
	if n.diskFull {
		n.failStart(al)
		return
	}
	if n.w.site.templateFaults[al.job.order.Template] == templateInvalid {
		n.rejectConfig(al)
		return
	}
	startKeeper(n, al)
}

// stopTask ends it.
func (n *node) stopTask(al *allocation) {
	switch k := al.keeper; {
	case k == nil:
		n.w.nomad.taskEnded(al, false, "it was not started")
	case k.suspended:
		k.after(killGrace+stopMargin, k.kill)
	case !k.dead:
		k.stop("Nomad stopped the task")
	}
}
