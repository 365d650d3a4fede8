package view

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// These wait reasons exist only in the metrics. The API reports both waits with the code held, but the metrics
// reserve that code for gangs that a user or operator has held.
const (
	ReasonLostWriter    client.WaitCode = "lost_writer"
	ReasonRequiredCheck client.WaitCode = "required_check"
)

// maxFitChecks limits how many gangs outside the engine's queue one call of Waits tries to fit onto the free GPUs,
// oldest first. The engine's queue needs no limit, because its gangs of equal shape share one check.
const maxFitChecks = 2000

// WaitGroup identifies the gangs of one workload that wait for the same reason. The reason is a
// wait code, one of the constants above, or the state of a gang that is starting or restarting.
type WaitGroup struct {
	msg.Workload
	Reason client.WaitCode
}

// Waits summarizes all waiting gangs. It shares nothing with the core.
type Waits struct {
	// Groups holds the number of gangs in each group.
	Groups map[WaitGroup]int
	// Startable lists the gangs for which GPUs are available, and whose wait is not caused by their owner,
	// a quota, a dependency or a reservation.
	Startable []StartableGang
}

// StartableGang is a gang that waits although it could run.
type StartableGang struct {
	WaitGroup
	ID gang.ID
}

// Waits summarizes the waiting gangs, except warm-ups. It visits every gang, and also works while a new leader reconciles.
func (v *Reader) Waits() Waits {
	out := Waits{Groups: make(map[WaitGroup]int)}
	survey := waitSurvey{Reader: v, engine: v.src.Engine.Explainer(v.Now())}
	for _, g := range v.src.Gangs.All() {
		if g.State().Terminal() || g.Spec().Warmup {
			continue
		}
		group := WaitGroup{g.Workload(), survey.reason(g)}
		if group.Reason == "" {
			continue
		}
		out.Groups[group]++
		if survey.startable(g, group.Reason) {
			out.Startable = append(out.Startable, StartableGang{group, g.ID()})
		}
	}
	return out
}

// waitSurvey is the state of one call of Waits. It finds the same codes as Describe, but formats no text.
type waitSurvey struct {
	*Reader
	engine    *scheduler.Explainer
	fitChecks int // the number of checks so far; see maxFitChecks
}

// reason returns why a gang is waiting, or "" if it is not.
func (s *waitSurvey) reason(g *gangs.Gang) client.WaitCode {
	switch {
	case g.State() != gang.Queued:
		return s.placedReason(g)
	case !s.Deciding():
		return client.WaitStarting
	case g.Blocked():
		return s.src.Gangs.BlockedCode(g)
	case g.InEngine():
		return s.pendingReason(g)
	case s.src.Templates.Problem(g.Template()) != "":
		return client.WaitTemplateUnavailable
	}
	return client.WaitBackoff
}

func (s *waitSurvey) pendingReason(g *gangs.Gang) client.WaitCode {
	code := s.engine.Code(g.ID())
	switch {
	case g.Held():
		return client.WaitHeld
	case len(g.LostWriters()) > 0:
		return ReasonLostWriter
	case g.IsCheck():
		return ReasonRequiredCheck
	case s.src.Budgets.Exhausted(g) != "":
		return client.WaitBudget
	case s.src.Pools.IsProvisioningFor(g, code):
		return client.WaitProvisioning
	case s.src.Caches.Delays(g.ID(), code) && !s.engine.Unmatched(g.ID()):
		return client.WaitWeights
	}
	return code
}

func (s *waitSurvey) placedReason(g *gangs.Gang) client.WaitCode {
	switch {
	case s.src.Liveness.SuspectDetail(g) != "":
		return client.WaitNodeSuspect
	case s.storeWaitDetail(g) != "":
		return client.WaitBlobStore
	case g.StopRequested():
		return client.WaitLastSave
	case g.State() == gang.Launching, g.State() == gang.Preempting, g.State() == gang.Recovering:
		return client.WaitCode(g.State())
	}
	return ""
}

// startable reports whether a gang is waiting although it could run. It exempts only the waits that are expected. Any
// other wait counts, including one that a future scheduling rule adds.
func (s *waitSurvey) startable(g *gangs.Gang, reason client.WaitCode) bool {
	if s.deferred(g) || reason == client.WaitReserved || reason == client.WaitMaintenance || reason == client.WaitReservedNodes {
		return false
	}
	if reason == client.WaitBackoff && s.engine.DefersRestart(g.ID()) {
		return false
	}
	switch g.State() {
	case gang.Queued, gang.Preempting, gang.Recovering:
		return s.fitsOnFreeGPUs(g)
	case gang.Launching:
		return awaitsLane(g)
	}
	return false
}

func (s *waitSurvey) fitsOnFreeGPUs(g *gangs.Gang) bool {
	switch {
	case !s.Deciding(): // the nodes are unknown, but the metrics must reveal a leader that never starts anything
		return true
	case g.InEngine():
		return s.engine.HasCapacity(g.ID())
	case s.fitChecks == maxFitChecks:
		return false
	}
	s.fitChecks++
	return s.engine.WouldHaveCapacity(s.src.Demand.ForForecast(g))
}

// awaitsLane reports whether a launching gang lacks a keeper. Once it has all its keepers, it is loading, which is
// the gang's own work.
func awaitsLane(g *gangs.Gang) bool {
	for _, l := range g.Lanes() {
		if l.Stage() < lanes.Admitted {
			return true
		}
	}
	return false
}

// deferred reports whether a gang is not meant to start yet, regardless of free GPUs. A required check waits for
// particular GPUs, which do not count as free.
func (v *Reader) deferred(g *gangs.Gang) bool {
	return g.Held() || g.Blocked() || g.IsCheck() || v.src.Budgets.Exhausted(g) != ""
}
