package simtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// victimTenant owns the gang that a fault hits, and any faulty program.
	victimTenant = "a"
	// observeFor is the minimum time for which other tenants submit gangs after a fault.
	observeFor = 3 * time.Minute
	// resubmitAfter is how long a client waits for a response before it repeats a request.
	resubmitAfter = 2 * time.Second
)

// scenario is the workload around one fault. The victim's gang runs when the fault begins, and other
// tenants submit short gangs from then on.
type scenario struct {
	*world
	oracle *oracle
	victim *submission
	// templates holds the templates that the other tenants use.
	templates []string
	// repaired is true if the fault ends.
	repaired bool
	// observeUntil is the earliest time at which the other tenants stop submitting.
	observeUntil time.Time
}

// submission is a gang of a scenario.
type submission struct {
	userGang
	bug bug
	// faulty is true if the gang's own program or template is broken. The gang has to end, but need not start or succeed.
	faulty bool
	// waitsForRepair is true while the gang needs something that is broken, and so need not even end.
	waitsForRepair bool
}

func newScenario(w *world, repaired bool) *scenario {
	w.stopFaults()
	w.users.unattended = true
	w.site = site{
		reliableSwitches: true,
		killGrace:        25 * time.Second,
		stepTime:         700 * time.Millisecond,
		templateFaults:   make(map[string]templateFault),
	}
	// Quotas and shares are valid reasons to wait, so there are none.
	w.rules.Rules.Tenants = nil
	w.rules.Rules.Tiers = slices.Clone(w.rules.Rules.Tiers)
	for i := range w.rules.Rules.Tiers {
		w.rules.Rules.Tiers[i].MinShare = 0
	}
	w.rules.MaxFinished = 1000
	w.rules.ReadyTimeout = time.Minute
	w.rules.BlobOutageTimeout = resultTimeout
	w.rules.LaneIdle = pick(w, 0, 10*time.Second, 5*time.Minute)
	return &scenario{world: w, oracle: newOracle(w), templates: templates, repaired: repaired}
}

func pick[T any](w *world, choices ...T) T { return choices[w.rng.IntN(len(choices))] }

func (s *scenario) run(f fault) {
	if f.setUp != nil {
		f.setUp(s)
	}
	s.sleep(10 * time.Second)
	s.decidingLeader()
	s.submit(s.newGang("b", 4, 4, 20))
	shape := pick(s.world, [2]int{4, 4}, [2]int{8, 8}, [2]int{8, 4}, [2]int{16, 8})
	s.victim = s.newGang(victimTenant, shape[0], shape[1], pick(s.world, 40, 40, 250))
	s.victim.spec.Tier = pick(s.world, "interactive", "production", "production", "background")
	if f.victim != nil {
		f.victim(s.victim)
	}
	s.submit(s.victim)

	f.inject(s)
	s.logf("the fault has begun: %s", f.name)
	s.observeFor(observeFor)
	s.submitBystanders()
	if s.oracle.outage {
		return
	}
	s.useAllHealthyGPUs()
}

// newGang returns a gang with the default retries.
func (s *scenario) newGang(tenant string, gpus, perMember, steps int) *submission {
	sub := new(submission)
	sub.steps = steps
	sub.spec = gang.Spec{
		Tenant: tenant, Tier: "production", Template: pick(s.world, s.templates...), GPUs: gpus, GPUsPerNode: perMember, InfraRetries: 3,
		Topology: gang.Topology{Require: gang.RequireNone},
		Timeouts: gang.HangTimeouts{Start: stepTimeout, Step: stepTimeout},
	}
	return sub
}

func (s *scenario) submit(sub *submission) {
	s.users.requests++
	reply := s.users.requests
	sub.spec.Name = fmt.Sprintf("%s-%d", sub.spec.Tenant, reply)
	sub.spec.Submission = &gang.Submission{Key: sub.spec.Name}
	sub.spec.Params = fmt.Appendf(nil, `{"steps":%d,"bug":%q}`, sub.steps, sub.bug)
	if sub.spec.Template == "ddim" && sub.steps > 20 && s.oneIn(2) {
		sub.spec.Checkpoint = &gang.Checkpoint{Retain: new(10 * time.Second)}
	}
	s.chooseModel(&sub.spec)
	s.oracle.watch(sub)
	s.request(func() bool { return sub.id != "" }, func(t *term) {
		if s.nomad.down || s.net.cut[t.place][atNomad] { // the leader cannot read the template
			return
		}
		s.users.pending[reply] = &sub.userGang
		name := sub.spec.Template
		t.observe(msg.SubmitRequest{Specs: []gang.Spec{sub.spec}, Templates: map[string]msg.Template{name: s.template(name, s.nomad.version)}, Reply: reply})
	})
}

func (s *scenario) cancel(sub *submission) {
	sub.cancelled = true
	s.request(func() bool { return s.ended[sub.id] != "" }, func(t *term) { t.observe(msg.CancelRequest{ID: sub.id}) })
}

// request sends a request to the leader until it has taken effect.
func (s *scenario) request(done func() bool, send func(*term)) {
	if done() {
		return
	}
	if t := s.leader(); t != nil {
		send(t)
	}
	s.after(resubmitAfter, func() { s.request(done, send) })
}

func (s *scenario) observeFor(d time.Duration) {
	if until := s.now.Add(d); until.After(s.observeUntil) {
		s.observeUntil = until
	}
}

// submitBystanders submits short gangs of other tenants, at growing intervals, until the fault has no more effect.
func (s *scenario) submitBystanders() {
	began := s.now
	for s.now.Before(s.observeUntil) || !s.oracle.outage && !s.oracle.settled(s.victim) {
		s.submit(s.newBystander())
		s.sleep(s.between(0, 2*time.Second) + s.now.Sub(began)/2)
	}
}

// newBystander returns a gang that fits on the GPUs that are healthy and free, unless there are none.
func (s *scenario) newBystander() *submission {
	perMember := pick(s.world, 1, 2, 4, 8)
	members := min(pick(s.world, 1, 1, 2, len(s.nodes)), s.oracle.freeNodes(perMember))
	if members < 1 {
		members = 1
		perMember = 1
	}
	sub := s.newGang(pick(s.world, "b", "c"), members*perMember, perMember, failingStep+1)
	sub.spec.Tier = pick(s.world, "interactive", "production")
	return sub
}

// useAllHealthyGPUs waits for the end of all gangs, and then fills every healthy GPU with gangs that outlast startBound.
func (s *scenario) useAllHealthyGPUs() {
	s.await(s.oracle.allSettled)
	s.await(s.oracle.capacityRestored)
	steps := int(startBound/s.site.stepTime) + 10
	wide := s.newGang("c", s.oracle.freeNodes(gpusPerNode)*gpusPerNode, gpusPerNode, steps)
	s.submit(wide)
	s.await(func() bool { return s.isComputing(wide) })
	if rest := s.oracle.healthyGPUs() - wide.spec.GPUs; rest > 0 && s.oracle.suspects == 0 { // at most one node is partly damaged
		s.submit(s.newGang("c", rest, rest, 1))
	}
	s.await(s.oracle.allSettled)
}

// sleep simulates for exactly d, whereas runFor stops at the last event before then.
func (s *scenario) sleep(d time.Duration) {
	awake := false
	s.after(d, func() { awake = true })
	for !awake {
		s.step()
	}
}

// await simulates until a condition holds. The oracle ends the simulation if a gang takes too long.
func (s *scenario) await(done func() bool) {
	for limit := s.now.Add(2 * time.Hour); !done(); s.sleep(100 * time.Millisecond) {
		if s.now.After(limit) {
			s.failf("the scenario has not advanced for two hours")
		}
	}
}

// onRepair schedules the end of the fault, if this scenario has one.
func (s *scenario) onRepair(repair func()) {
	if !s.repaired {
		return
	}
	// The four upper limits end the fault before a node counts as silent, before Nomad marks it down, after a minute,
	// and after most timeouts.
	lasts := s.between(100*time.Millisecond, pick(s.world, time.Second, 12*time.Second, time.Minute, 4*time.Minute))
	s.observeFor(lasts + returnBound)
	s.after(lasts, func() {
		s.logf("the fault is repaired")
		repair()
		s.oracle.repair()
	})
}

// runningKeeper returns a keeper of the victim, some time after its ranks have begun to compute.
func (s *scenario) runningKeeper() *keeper {
	s.await(func() bool { return s.isComputing(s.victim) })
	s.sleep(s.between(0, 5*time.Second))
	return pick(s.world, s.latestAttempt[string(s.victim.id)].laneRuns...).keeper
}

func (s *scenario) isComputing(sub *submission) bool {
	c := s.latestAttempt[string(sub.id)]
	return c != nil && len(c.states) > 1
}

// victimNode returns a node of the victim, which is running or still launching.
func (s *scenario) victimNode() *node {
	if !s.oneIn(3) {
		return s.runningKeeper().node
	}
	for s.victim.id == "" || len(s.blobs.latestRecord(s.victim.id).Members) == 0 {
		s.sleep(5 * time.Millisecond)
	}
	member := pick(s.world, s.blobs.latestRecord(s.victim.id).Members...)
	s.sleep(s.between(0, pick(s.world, 30*time.Millisecond, time.Second)))
	return s.nodeOf(member.Node)
}

// failingNode returns a node of the victim, and counts its GPUs as unhealthy until the repair.
func (s *scenario) failingNode() *node {
	n := s.victimNode()
	s.oracle.damageNode(n)
	return n
}

// cut blocks the traffic between a place and some others, until the repair.
func (s *scenario) cut(from place, oneWay bool, others ...place) {
	for _, to := range others {
		s.net.setCut(from, to, true, oneWay)
	}
	s.onRepair(s.net.heal)
}

func (s *scenario) agentPlaces() (places []place) {
	for _, a := range s.agents {
		places = append(places, a.place)
	}
	return places
}

func (s *scenario) nodePlaces() (places []place) {
	for _, n := range s.nodes {
		places = append(places, n.place)
	}
	return places
}
