package simtest

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// forever is longer than any simulation.
const forever = 1000 * time.Hour

// exclusionPeriod is how long a node may take no gangs after unrelated gangs have failed on it. The exclusion itself
// lasts ten minutes, but begins only once those gangs have succeeded elsewhere.
const exclusionPeriod = 15 * time.Minute

// nodeFaults affect one node, or one of its GPUs.
var nodeFaults = []fault{
	{name: "a node dies", repairable: true, inject: func(s *scenario) {
		s.killNode(s.victimNode())
	}},
	{name: "a node dies under a gang that needs all nodes", repairable: true, inject: func(s *scenario) {
		s.cancel(s.runningVictim())
		s.victim = s.newGang(victimTenant, len(s.nodes)*gpusPerNode, gpusPerNode, 20)
		s.submit(s.victim)
		s.killNode(s.victimNode())
		s.victim.waitsForRepair = !s.repaired
	}},
	{name: "a node dies under a tier that waits for lost writers", repairable: true, setUp: waitForLostWriters, victim: runsInBackground, inject: func(s *scenario) {
		s.killNode(s.runningKeeper().node)
		s.victim.waitsForRepair = true
		s.after(gang.DefaultLostAfter("background")+lostWriterWait, func() { s.victim.waitsForRepair = false })
		s.observeFor(gang.DefaultLostAfter("background") + lostWriterWait)
	}},
	{name: "a node dies and Nomad forgets it", inject: func(s *scenario) {
		n := s.victimNode()
		s.killNode(n)
		s.after(s.between(heartbeatTTL, 3*time.Minute), func() { n.setOutsidePool(true) })
	}},
	{name: "a node reboots with new GPUs", inject: func(s *scenario) {
		n := s.failingNode()
		n.crash(forever)
		s.after(s.between(30*time.Second, 3*time.Minute), func() {
			n.replaceGPUs()
			s.oracle.repair()
		})
	}},
	{name: "a node is cut off from everything", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingNode().place, false, append(s.agentPlaces(), atNomad, atBlobs)...)
	}},
	{name: "a node is cut off from all agents", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingNode().place, s.oneIn(2), s.agentPlaces()...)
	}},
	{name: "a node is cut off from the leader", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingNode().place, false, s.decidingLeader().place)
	}},
	{name: "a node is cut off from Nomad", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingNode().place, false, atNomad)
	}},
	{name: "a node is cut off from the blob store", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		s.cut(n.place, false, atBlobs)
		if !s.repaired {
			s.oracle.neverUploads = n
		}
	}},
	{name: "a node is cut off from other nodes", repairable: true, inject: func(s *scenario) {
		s.setUntilRepair(&s.failingNode().defects.fabricDown)
	}},
	{name: "a flush never returns", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.defects.flushHangs = true
		s.onRepair(func() { n.defects.flushHangs = false })
	}},
	{name: "a Nomad client dies", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.defects.clientDown = true
		n.driver.exit()
		n.device.exit()
		s.onRepair(func() {
			n.defects.clientDown = false
			n.startPlugins()
		})
	}},
	{name: "a driver plugin dies", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.driver.exit()
		s.onRepair(n.startPlugins)
	}},
	{name: "a device plugin dies", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.device.exit()
		s.onRepair(n.startPlugins)
	}},
	{name: "a node's disk is full", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.setDiskFull(true)
		s.onRepair(func() { n.setDiskFull(false) })
	}},
	{name: "every program crashes on one node", repairable: true, inject: func(s *scenario) {
		s.setUntilRepair(&s.failingNode().defects.crashesPrograms)
		s.oracle.returnsAfter = exclusionPeriod
	}},
	{name: "a spot node is reclaimed", inject: func(s *scenario) {
		n := s.failingNode()
		left := s.between(0, 30*time.Second)
		n.setNotice(&linkpb.SpotNotice{LeftMillis: uint64(left.Milliseconds()), Reason: "spot"})
		s.after(left, func() { n.crash(forever) })
	}},
	{name: "a spot notice is false", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.setNotice(&linkpb.SpotNotice{LeftMillis: 10_000, Reason: "spot"})
		s.onRepair(func() { n.setNotice(nil) })
	}},
	{name: "a node becomes ineligible", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.ineligible = true
		n.emitChange()
		s.onRepair(func() {
			n.ineligible = false
			n.emitChange()
		})
	}},
	{name: "a node leaves the pool", repairable: true, inject: func(s *scenario) {
		n := s.failingNode()
		n.setOutsidePool(true)
		s.onRepair(func() { n.setOutsidePool(false) })
	}},
	{name: "a maintenance window begins", inject: func(s *scenario) {
		n := s.failingNode()
		lasts := s.between(time.Second, 2*time.Minute)
		window := gang.Window{Name: "repair", Nodes: []string{n.id}, From: s.now.UnixMilli(), Until: s.now.Add(lasts).UnixMilli()}
		s.decidingLeader().observe(msg.WindowRequest{Window: window})
		s.after(lasts, s.oracle.repair)
	}},
	{name: "a GPU fails", repairable: true, inject: (*scenario).failVictimGPU},
	{name: "a GPU produces NaNs", victim: usesRunner, inject: func(s *scenario) {
		n, gpu := s.failingGPU()
		n.defects.producesNaNs[gpu] = true
	}},
	{name: "a foreign process uses a GPU", repairable: true, inject: func(s *scenario) {
		n, gpu := s.failingGPU()
		n.setForeignUse(gpu, true)
		s.onRepair(func() { n.setForeignUse(gpu, false) })
	}},
}

const lostWriterWait = 5 * time.Minute

// waitForLostWriters sets lost_writer_wait for the tier "background", which only the victim uses.
func waitForLostWriters(s *scenario) {
	tiers := s.rules.Rules.Tiers
	tiers[len(tiers)-1].LostWriterWait = lostWriterWait
}

func (s *scenario) killNode(n *node) {
	s.oracle.damageNode(n)
	n.crash(forever)
	s.onRepair(n.start)
}

// failingGPU returns a GPU of the running victim, and counts it as unhealthy until the repair.
func (s *scenario) failingGPU() (*node, int) {
	k := s.runningKeeper()
	gpu := pick(s.world, k.gpus...)
	s.oracle.damageGPUs(k.node, gpu)
	return k.node, gpu
}

func (s *scenario) failVictimGPU() {
	n, gpu := s.failingGPU()
	n.setGPUFailed(gpu, true)
	s.onRepair(func() { n.setGPUFailed(gpu, false) })
}

// setUntilRepair makes a condition true until the fault is repaired.
func (s *scenario) setUntilRepair(condition *bool) {
	*condition = true
	s.onRepair(func() { *condition = false })
}

func (n *node) setOutsidePool(outside bool) {
	n.outsidePool = outside
	n.emitChange()
}

func (n *node) setNotice(notice *linkpb.SpotNotice) {
	n.notice = notice
	n.resendHello()
}

func (n *node) setForeignUse(gpu int, used bool) {
	n.defects.foreignUse[gpu] = used
	n.setGPUFailed(gpu, false) // sends the inventory
}

// replaceGPUs boots a node that is down, under the same ID and with other GPUs.
func (n *node) replaceGPUs() {
	n.uuids = make([]string, gpusPerNode)
	for i := range n.uuids {
		n.uuids[i] = fmt.Sprintf("GPU-%d-%d-new", n.number, i)
	}
	n.start()
}
