package simtest

// breakerNodes is how many nodes of a small cluster the circuit breaker lets gangd take out of service for faults
// that it has only inferred.
const breakerNodes = 1

// checkFaults involve the checks by which gangd judges nodes and GPUs.
var checkFaults = []fault{
	{name: "the checks of most nodes are broken", repairable: true, inject: func(s *scenario) {
		k := s.runningKeeper()
		s.oracle.allowSuspects(breakerNodes, forever)
		setBroken := func(broken bool) {
			for _, n := range s.nodes[2:] {
				n.defects.checksFail = broken
			}
		}
		setBroken(true)
		s.onRepair(func() {
			setBroken(false)
			s.oracle.allowSuspects(breakerNodes, returnBound)
		})
		// A failover repeats the blob store checks, and a crash starts the network probes.
		s.oracle.delay = failoverBound
		s.decidingLeader().crash()
		k.kill()
	}},
	{name: "the required check is broken", setUp: func(s *scenario) { s.requireChecks(alwaysCrashes) }, inject: func(s *scenario) {
		s.submitSweep(alwaysDiverges)
		s.oracle.allowSuspects(maxSuspects, forever)
	}},
	{name: "a GPU fails and must pass the required check", repairable: true, setUp: func(s *scenario) { s.requireChecks(noBug) }, inject: (*scenario).failVictimGPU},
}
