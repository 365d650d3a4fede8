package simtest

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// One tenant's wrong results can keep maxSuspects GPUs of a small cluster in quarantine, for suspectedFor.
const (
	maxSuspects   = 2
	suspectedFor  = time.Hour
	sweepTrials   = 16
	preemptWithin = 5*time.Second + startBound // the preemptor first waits for its tier's grace period of 5 s
)

// tenantFaults come from one tenant's requests, programs or template.
var tenantFaults = []fault{
	{name: "a gang is cancelled", inject: func(s *scenario) {
		s.victimNode()
		s.cancel(s.victim)
	}},
	{name: "a cancelled gang ignores SIGTERM", victim: ignoresSIGTERM, inject: func(s *scenario) {
		s.cancel(s.runningVictim())
	}},
	{name: "a cancelled gang cannot exit", repairable: true, inject: func(s *scenario) {
		s.blockRank()
		s.cancel(s.victim)
	}},
	{name: "a gang on a dead node is cancelled", repairable: true, inject: func(s *scenario) {
		s.killNode(s.runningKeeper().node)
		s.after(s.between(0, 20*time.Second), func() { s.cancel(s.victim) })
	}},
	{name: "a cancelled gang's flush never returns", repairable: true, inject: func(s *scenario) {
		n := s.runningKeeper().node
		s.oracle.damageNode(n)
		n.defects.flushHangs = true
		s.cancel(s.victim)
		s.onRepair(func() { n.defects.flushHangs = false })
	}},
	{name: "trials are cancelled one after another", inject: func(s *scenario) {
		for i := range 30 {
			s.after(time.Duration(i)*time.Second, s.cancelTrial)
		}
	}},
	{name: "a gang is paused", repairable: true, inject: func(s *scenario) {
		victim := s.runningVictim()
		victim.waitsForRepair = true
		s.decidingLeader().observe(msg.StopRequest{ID: victim.id, StopOptions: gang.StopOptions{Action: gang.StopPause, Force: true}})
		s.sleep(10 * time.Second)
		s.onRepair(func() {
			s.decidingLeader().observe(msg.HoldRequest{ID: victim.id})
			victim.waitsForRepair = false
		})
	}},
	{name: "a gang is preempted", victim: runsInBackground, inject: (*scenario).preemptVictim},
	{name: "a preempted gang ignores SIGTERM", inject: (*scenario).preemptVictim, victim: func(sub *submission) {
		runsInBackground(sub)
		ignoresSIGTERM(sub)
	}},
	{name: "a program always crashes", victim: hasBug(alwaysCrashes), inject: func(s *scenario) { s.runningVictim() }},
	{name: "a program always hangs", victim: hasBug(alwaysHangs), inject: func(s *scenario) { s.runningVictim() }},
	{name: "a gang on all GPUs diverges", inject: func(s *scenario) {
		s.cancel(s.runningVictim())
		s.victim = s.newGang(victimTenant, len(s.nodes)*gpusPerNode, gpusPerNode, 5)
		hasBug(alwaysDiverges)(s.victim)
		s.oracle.allowSuspects(maxSuspects, suspectedFor+observeFor)
		s.submit(s.victim)
	}},
	{name: "every trial of a sweep diverges once", inject: func(s *scenario) { s.submitSweep(divergesOnce) }},
	{name: "every trial of a sweep always diverges", inject: func(s *scenario) { s.submitSweep(alwaysDiverges) }},
	{name: "every trial of a sweep crashes", inject: func(s *scenario) { s.submitSweep(alwaysCrashes) }},
	{name: "a template is stopped", repairable: true, victim: usesRunner, inject: func(s *scenario) {
		for _, sub := range append(s.breakTemplate(templateStopped), s.victim) {
			sub.faulty = false
			sub.waitsForRepair = !s.repaired
		}
	}},
	{name: "nodes reject a template", repairable: true, victim: usesRunner, inject: func(s *scenario) { s.breakTemplate(templateInvalid) }},
	{name: "a template's runner never becomes ready", victim: usesRunner, inject: func(s *scenario) { s.breakTemplate(templateNeverReady) }},
	{name: "a template changes", inject: func(s *scenario) {
		s.victimNode()
		s.nomad.changeTemplates()
	}},
}

func usesRunner(sub *submission) { sub.spec.Template = "ddim" }

func ignoresSIGTERM(sub *submission) {
	sub.spec.Template = "script"
	sub.bug = trapsSIGTERM
}

func runsInBackground(sub *submission) {
	sub.spec.Tier = "background"
	sub.steps = 150
}

func hasBug(b bug) func(*submission) {
	return func(sub *submission) {
		if b == alwaysDiverges || b == divergesOnce {
			usesRunner(sub)
		}
		sub.bug = b
		sub.faulty = b != divergesOnce
	}
}

func (s *scenario) runningVictim() *submission {
	s.runningKeeper()
	return s.victim
}

// cancelTrial submits a gang and cancels it soon after its start, as early stopping does.
func (s *scenario) cancelTrial() {
	trial := s.newGang(victimTenant, 1, 1, 100)
	s.submit(trial)
	s.after(3*time.Second, func() { s.cancel(trial) })
}

func (s *scenario) submitSweep(b bug) {
	if b != alwaysCrashes {
		s.oracle.allowSuspects(maxSuspects, suspectedFor+observeFor)
	}
	for range sweepTrials {
		trial := s.newGang(victimTenant, 2, 2, 4)
		hasBug(b)(trial)
		s.submit(trial)
	}
}

// preemptVictim submits an interactive gang that needs the whole cluster.
func (s *scenario) preemptVictim() {
	s.runningVictim()
	s.await(func() bool { return len(s.oracle.gangs) == 1 })
	preemptor := s.newGang("c", len(s.nodes)*gpusPerNode, gpusPerNode, 3)
	preemptor.spec.Tier = "interactive"
	s.submit(preemptor)
	bound := preemptWithin
	if s.victim.bug == trapsSIGTERM {
		bound += s.site.killGrace
		s.oracle.delay += s.site.killGrace // a later preemptor also waits for the victim's kill_grace, even if other GPUs become free
	}
	watched := s.oracle.gangs[1]
	s.after(bound, func() {
		if !s.isComputing(preemptor) {
			s.oracle.fail(watched, "has not started within %s, although it may preempt", bound)
		}
	})
}

// breakTemplate breaks the victim's template, and submits more gangs of it. Other tenants use another one.
func (s *scenario) breakTemplate(f templateFault) (gangs []*submission) {
	s.runningVictim()
	s.await(func() bool { return !slices.ContainsFunc(s.oracle.gangs, s.notStarted) })
	name := s.victim.spec.Template
	s.templates = []string{"script"}
	s.victim.faulty = true // if the victim is preempted, it needs new lanes from the broken template
	s.setTemplateFault(name, f)
	s.onRepair(func() { s.setTemplateFault(name, templateWorks) })
	for range 3 {
		sub := s.newGang(victimTenant, pick(s.world, 4, 8), 4, 3)
		sub.spec.Template = name
		sub.faulty = true
		s.submit(sub)
		gangs = append(gangs, sub)
	}
	return gangs
}

func (s *scenario) notStarted(g *watchedGang) bool { return !s.isComputing(g.submission) }

func (s *scenario) setTemplateFault(name string, f templateFault) {
	s.site.templateFaults[name] = f
	s.nomad.changeTemplates()
}
