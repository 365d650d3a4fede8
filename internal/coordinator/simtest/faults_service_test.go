package simtest

import (
	"slices"
	"time"
)

// outageObserved is how long an outage without a repair is simulated.
const outageObserved = 5 * time.Minute

// widespreadSilenceDelay is how long gangd postpones restarts while many nodes are silent.
const widespreadSilenceDelay = 30 * time.Minute

// serviceFaults affect an agent, or a service that all gangs share.
var serviceFaults = []fault{
	{name: "the leader dies", repairable: true, inject: func(s *scenario) {
		s.killAgent(s.failingLeader())
	}},
	{name: "a follower dies", repairable: true, inject: func(s *scenario) {
		s.victimNode()
		s.killAgent(s.agents[(s.decidingLeader().number+1)%len(s.agents)])
	}},
	{name: "the leader freezes", inject: func(s *scenario) {
		s.failingLeader().pause(pick(s.world, 2*time.Second, time.Minute, forever))
	}},
	{name: "the leader is cut off from everything", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingLeader().place, false, append(s.nodePlaces(), atConsul, atNomad, atBlobs)...)
	}},
	{name: "the leader is cut off from Consul", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingLeader().place, s.oneIn(2), atConsul)
	}},
	{name: "the leader is cut off from all nodes", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingLeader().place, false, s.nodePlaces()...)
	}},
	{name: "the leader is cut off from Nomad", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingLeader().place, false, atNomad)
		s.oracle.delay = handoverBound
	}},
	{name: "the leader is cut off from the blob store", repairable: true, inject: func(s *scenario) {
		s.cut(s.failingLeader().place, false, atBlobs)
		s.oracle.delay = handoverBound
	}},
	{name: "the network loses messages", repairable: true, inject: func(s *scenario) {
		s.net.lossOneIn = 200
		s.onRepair(func() { s.net.lossOneIn = 0 })
	}},
	{name: "Nomad's event stream keeps breaking", inject: func(s *scenario) {
		s.faultRates.eventsLost = 10
		s.faultRates.eventsTwice = 10
	}},
	{name: "a lane's record is damaged", inject: func(s *scenario) {
		s.runningVictim()
		for _, g := range s.oracle.gangs {
			g.hit = true
		}
		s.corruptRecord()
	}},
	{name: "Consul is restored from a snapshot", inject: func(s *scenario) {
		s.runningVictim()
		saved := s.store.save()
		s.sleep(s.between(0, 10*time.Second))
		s.restore(saved, s.oneIn(2)) // includes `gangd doctor -fix`, as the procedure does
		s.oracle.delay = handoverBound
	}},
	{name: "a reload has wrong rules for a minute", inject: func(s *scenario) {
		s.runningVictim()
		s.oracle.beginOutage()
		s.reload()
		s.after(time.Minute, s.oracle.repair)
	}},
	{name: "checkpoints often fail", victim: usesRunner, inject: func(s *scenario) {
		s.faultRates.checkpointErrors = 10
		s.runningKeeper().kill()
	}},
	{name: "most nodes are cut off", repairable: true, inject: func(s *scenario) {
		s.victimNode()
		for _, n := range s.nodes[:len(s.nodes)-2] {
			s.oracle.damageNode(n)
			for _, to := range append(s.agentPlaces(), atNomad, atBlobs) {
				s.net.setCut(n.place, to, true, false)
			}
		}
		s.onRepair(s.net.heal)
		s.oracle.restartDelay = widespreadSilenceDelay
	}},
	{name: "Consul is down", repairable: true, inject: func(s *scenario) {
		s.beginOutage()
		s.setUntilRepair(&s.store.electing)
	}},
	{name: "Nomad's servers are down", repairable: true, inject: func(s *scenario) {
		s.beginOutage()
		s.setUntilRepair(&s.nomad.down)
	}},
	{name: "the blob store is down", repairable: true, victim: runsInProduction, inject: func(s *scenario) {
		s.beginOutage()
		s.setUntilRepair(&s.blobs.down)
	}},
	{name: "all agents are down", repairable: true, inject: func(s *scenario) {
		s.beginOutage()
		for _, a := range s.agents {
			a.stop()
		}
		s.onRepair(func() {
			for _, a := range s.agents {
				a.start()
			}
		})
	}},
}

// runsInProduction keeps a gang from being preempted once waiting results have filled the cluster.
func runsInProduction(sub *submission) { sub.spec.Tier = "production" }

func (s *scenario) failingLeader() *agent {
	s.victimNode()
	s.oracle.delay = failoverBound
	return s.decidingLeader().agent
}

func (s *scenario) killAgent(a *agent) {
	a.stop()
	s.onRepair(a.start)
}

// beginOutage suspends the liveness bounds until the outage is repaired. If the scenario has no repair, the oracle
// still requires that no gang fails, and the victim must compute its last step without a restart.
func (s *scenario) beginOutage() {
	s.runningVictim()
	s.oracle.beginOutage()
	if s.repaired {
		return
	}
	attempt := s.latestAttempt[string(s.victim.id)]
	s.observeFor(outageObserved)
	s.after(outageObserved, func() {
		finished := attempt.from+len(attempt.states) > attempt.steps
		if !finished && !slices.ContainsFunc(attempt.laneRuns, (*laneRun).needsLeader) {
			s.failf("gang %s stopped at step %d of %d during the outage", s.victim.id, len(attempt.states)-1, attempt.steps)
		}
	})
}

// needsLeader reports whether the ranks stop without a leader, because they write to a volume.
func (lr *laneRun) needsLeader() bool {
	return lr.w.leader() == nil && lr.keeper.frozen
}
