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

// nodeStatus is a node's status according to Nomad's servers.
type nodeStatus int

const (
	ready nodeStatus = iota
	down
)

// node simulates a machine: its GPUs and their users, its Nomad client with gangd's plugins, and its keepers.
type node struct {
	w      *world
	number int
	place  place
	id     string
	uuids  []string
	up     bool
	boot   int
	// users holds the keeper whose rank runs on each GPU.
	users   [gpusPerNode]*keeper
	keepers []*keeper
	// driver and device are the plugins' link clients. The device plugin reports its GPUs and disconnects. It reports
	// again after inventoryDelay, unless a later report has advanced inventorySeq.
	driver, device *client
	inventoryDelay time.Duration
	inventorySeq   int
	notice         *linkpb.SpotNotice
	// failed marks the GPUs that have failed, and failedInNomad those that Nomad's servers know about.
	failed, failedInNomad [gpusPerNode]bool
	// ineligible is true while an operator has made the node ineligible for scheduling.
	ineligible bool
	// outsidePool is true while the node is not in gangd's Nomad node pool.
	outsidePool bool
	// diskFull is true while state_dir has no space. problem is the result of the latest self-check.
	diskFull bool
	problem  string
	defects  defects
	// unflushedLanes are the lanes whose writes the file server may lack.
	unflushedLanes []string
	spool          spool

	nomadStatus   nodeStatus
	lastHeartbeat time.Time // as received by Nomad's servers
	allocations   []*allocation
}

func newNode(w *world, number int, at place) *node {
	n := &node{w: w, number: number, place: at, id: fmt.Sprintf("node-%d", number), lastHeartbeat: w.now}
	for g := range gpusPerNode {
		n.uuids = append(n.uuids, fmt.Sprintf("GPU-%d-%d", number, g))
	}
	return n
}

func (n *node) String() string { return n.id }

func (n *node) view() msg.NodeView {
	v := msg.NodeView{
		ID: n.id, Name: "client-" + n.id[len("node-"):], Ready: n.nomadStatus == ready, Down: n.nomadStatus == down, Eligible: !n.ineligible,
		Domains: []string{fmt.Sprintf("l%d", n.number/nodesPerLeaf)}, Devices: make(map[string]msg.GPUView),
	}
	for i, u := range n.uuids {
		v.Devices[u] = msg.GPUView{UUID: u, Index: i, Model: model, MemoryMiB: memoryMiB, Healthy: !n.failedInNomad[i]}
	}
	return v
}

// emitChange emits a Nomad event with the node's new state, or its removal from the pool.
func (n *node) emitChange() {
	if n.outsidePool {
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
	for _, al := range n.allocations { // their tasks did not survive the reboot
		if k := al.keeper; k != nil {
			n.report(func() { n.w.nomad.taskEnded(al, true, "its task was lost when the node went down") })
		}
	}
}

// startPlugins starts the plugins that are not running.
func (n *node) startPlugins() {
	newPlugin := func() *client {
		c := &client{node: n, backoff: backoffMin}
		c.alive = func() bool { return !c.exited }
		c.receive = func(o *linkpb.KeeperOrder) { c.redirected(o.GetLeader()) }
		c.connect()
		return c
	}
	if n.device == nil || n.device.exited {
		n.device = newPlugin()
		n.inventoryDelay = reinventoryMin
		n.device.opened = n.sendInventory
	}
	if n.driver == nil || n.driver.exited {
		n.driver = newPlugin()
		n.driver.opened = n.sendHello
	}
}

// sendHello sends the driver plugin's report about its node.
func (n *node) sendHello(st *stream) {
	hello := &linkpb.NodeHello{Protocol: link.Protocol, GpuUuids: n.uuids, Spot: n.notice != nil, Notice: n.notice, Live: n.liveLanes(), Problem: n.problem}
	hello.Address = n.id
	hello.Uploads = slices.Clone(n.spool.uploads)
	hello.Exits = n.recordedExits()
	n.driver.sendToAgent(st, func() { st.server.forward(link.DriverHello{Hello: hello}) })
	n.reportCache(st)
}

// sendInventory sends the device plugin's report about the GPUs.
func (n *node) sendInventory(st *stream) {
	gpus := n.gpus()
	n.device.sendToAgent(st, func() {
		st.server.forward(link.Inventory{GPUs: gpus})
		if st.server.leader.Self {
			st.inventorySent = true
			st.server.drop(st)
		}
	})
}

func (n *node) scheduleInventory() {
	n.inventorySeq++
	seq := n.inventorySeq
	alive := n.device.alive
	pause := n.w.between(n.inventoryDelay/2, n.inventoryDelay)
	n.inventoryDelay = min(4*n.inventoryDelay, reinventoryMax)
	n.w.after(pause, func() {
		if alive() && n.inventorySeq == seq {
			n.device.connect()
		}
	})
}

// setGPUFailed makes a GPU fail or recover. Nomad's servers learn of it seconds later.
func (n *node) setGPUFailed(gpu int, failed bool) {
	n.failed[gpu] = failed
	n.inventoryDelay = reinventoryMin
	if st := n.device.stream; n.up && st != nil {
		n.sendInventory(st)
	} else if n.up {
		n.device.connect()
	}
	n.w.after(n.w.between(5*time.Second, 10*time.Second), func() {
		n.failedInNomad = n.failed
		n.emitChange()
	})
}

func (n *node) gpus() []*linkpb.Gpu {
	out := make([]*linkpb.Gpu, len(n.uuids))
	for i, u := range n.uuids {
		out[i] = &linkpb.Gpu{Uuid: u, Index: uint32(i), Model: model, MemoryMib: memoryMiB, Healthy: !n.failed[i], Failed: n.failed[i]}
		if n.failed[i] {
			out[i].Reason = "XID 79"
		}
		if n.defects.foreignUse[i] {
			out[i].ForeignUse = "process 4711"
			out[i].ForeignUseCertain = true
		}
	}
	return out
}

// crash kills everything on the node, which reboots after d.
func (n *node) crash(d time.Duration) {
	if !n.up {
		return
	}
	n.w.events++
	n.w.counts["nodes crash"]++
	n.w.logf("%s crashes, for %v", n, d)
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

// heartbeatLoop sends the client's heartbeats to Nomad's servers, which mark the node down if they stop.
func (n *node) heartbeatLoop() {
	n.w.after(time.Second, n.heartbeatLoop)
	nomad := n.w.nomad
	switch {
	case n.reaches(atNomad) && !n.defects.clientDown:
		n.lastHeartbeat = n.w.now
		if n.nomadStatus == down {
			n.nomadStatus = ready
			n.w.events++
			n.emitChange()
		}
	case n.nomadStatus == ready && n.w.now.Sub(n.lastHeartbeat) > heartbeatTTL:
		n.w.events++
		n.w.counts["nodes marked down by Nomad"]++
		nomad.nodeLost(n)
	}
}

func (n *node) reaches(p place) bool {
	return n.up && !n.w.net.cut[n.place][p] && !n.w.net.cut[p][n.place]
}

// viaNomad runs do once the client can reach Nomad's servers. It retries until then.
func (n *node) viaNomad(do func()) {
	n.w.after(n.w.delay(), func() {
		if !n.reaches(atNomad) || n.defects.clientDown || n.driver.exited {
			n.w.after(500*time.Millisecond, func() { n.viaNomad(do) })
			return
		}
		n.w.events++
		do()
	})
}

// report delivers a client update to Nomad's servers.
func (n *node) report(do func()) { n.viaNomad(do) }

// startTask simulates the driver plugin starting an allocation's task.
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

// stopTask simulates the driver plugin stopping an allocation's task.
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
