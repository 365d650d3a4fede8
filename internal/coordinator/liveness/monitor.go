// Package liveness decides when a silent lane is suspect or lost.
//
// A lane is silent while its host misses heartbeats or its keeper has no stream. Silence alone makes the lane
// suspect. The lane becomes lost when its gang has stopped for another reason, or after lost_after.
package liveness

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxOutageDelay limits how long widespread silence postpones lost_after.
	maxOutageDelay = 30 * time.Minute
	// outageCheckInterval is how often the silent nodes are counted.
	outageCheckInterval = time.Second
)

// Monitor decides which lanes are suspect, and when they are lost.
type Monitor struct {
	step  *step.Step
	gangs *gangs.Index
	nodes *nodes.Registry

	outage outageWatch
}

// New returns a Monitor.
func New(s *step.Step, allGangs *gangs.Index, registry *nodes.Registry) *Monitor {
	return &Monitor{step: s, gangs: allGangs, nodes: registry}
}

// outageWatch tracks widespread silence, which suggests a fault of the network or of this agent.
type outageWatch struct {
	checkedAt time.Time
	seenAt    time.Time // the last check that found widespread silence
}

func (o *outageWatch) active() bool { return !o.seenAt.IsZero() && o.seenAt.Equal(o.checkedAt) }

// InOutage reports whether silence is widespread.
func (m *Monitor) InOutage() bool {
	if o := &m.outage; m.step.Now().Sub(o.checkedAt) >= outageCheckInterval {
		o.checkedAt = m.step.Now()
		if m.nodes.WidespreadSilence(m.step.Now().Add(-maxOutageDelay)) {
			o.seenAt = m.step.Now()
		}
	}
	return m.outage.active()
}

// silentSince returns when a lane became silent, or the zero time if it is not silent.
func (m *Monitor) silentSince(l *lanes.Lane) time.Time {
	since := m.nodes.SilentSince(l.UUIDs())
	if l.Allocation() != "" && !l.Connected() && (since.IsZero() || l.ConnChanged().Before(since)) {
		return l.ConnChanged()
	}
	return since
}

// isSuspect reports whether a lane is silent, other than for an ordinary reconnection or a recorded exit.
func (m *Monitor) isSuspect(l *lanes.Lane) bool {
	if l.HeldExit() != nil {
		return false
	}
	since := m.silentSince(l)
	return !since.IsZero() && (m.nodes.Silent(l.UUIDs()) || m.step.Now().Sub(since) >= l.ReconnectGrace())
}

// SuspectMember returns a suspect lane that the gang still needs, or nil.
func (m *Monitor) SuspectMember(g *gangs.Gang) *lanes.Lane {
	for _, l := range g.Lanes() {
		if g.HasUnfinishedMemberOn(l) && m.isSuspect(l) {
			return l
		}
	}
	return nil
}

// HasCurrentReports reports whether the leader has current reports from any unfinished member. If it has none, the gang
// may be progressing or done, so no deadline can be applied to it.
func (m *Monitor) HasCurrentReports(g *gangs.Gang) bool {
	return slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool {
		return g.HasUnfinishedMemberOn(l) && !l.Replaying(m.step.Now()) && m.silentSince(l).IsZero()
	})
}

// lostAt returns when a lane that has been silent since the given time counts as lost, or the zero time if it never does.
func (m *Monitor) lostAt(l *lanes.Lane, since time.Time) time.Time {
	g := m.gangs.ActiveOfRun(l.Run())
	switch {
	case m.nodes.HasTerminationNotice(l.UUIDs()):
		return since.Add(l.ReconnectGrace())
	case l.State() == gang.LaneIdle && l.Gang() == "":
		return time.Time{} // an idle lane stays open until lane_idle
	case g == nil || l.Allocation() == "" || l.Stage() >= lanes.Done:
		return since.Add(l.ReconnectGrace())
	}
	limit := max(l.LostAfter(), l.ReconnectGrace())
	// Nodes return one by one after an outage, so count lost_after from the end of the outage.
	from := slices.MinFunc([]time.Time{step.Latest(since, m.outage.seenAt), since.Add(maxOutageDelay)}, time.Time.Compare)
	if g.SteppedAt().After(since) { // the lane's peers are progressing, so its ranks must be too
		from = step.Latest(from, g.SteppedAt().Add(g.StepTime()))
	}
	return from.Add(limit)
}

// DescribeSilence describes how and for how long a lane has been silent.
func (m *Monitor) DescribeSilence(l *lanes.Lane) string {
	symptom := "keeper disconnected"
	if m.nodes.Silent(l.UUIDs()) {
		symptom = "node missed its heartbeats"
	}
	return fmt.Sprintf("%s for %s", symptom, m.step.Now().Sub(m.silentSince(l)).Round(time.Second))
}

// SuspectDetail describes a suspect member of a running gang, or returns "".
func (m *Monitor) SuspectDetail(g *gangs.Gang) string {
	if m.gangs.ActiveOfRun(g.Run()) == nil {
		return ""
	}
	l := m.SuspectMember(g)
	if l == nil {
		return ""
	}
	detail := fmt.Sprintf("member %d on %s is suspect: %s; ", l.Member(), m.nodes.Name(l.Node()), m.DescribeSilence(l))
	if m.outage.active() {
		return detail + fmt.Sprintf("many nodes are silent, so a restart is delayed by up to %s", maxOutageDelay)
	}
	left := max(0, m.lostAt(l, m.silentSince(l)).Sub(m.step.Now()))
	return detail + fmt.Sprintf("without contact or progress, the gang restarts in %s (lost_after)", left.Round(time.Second))
}

// Overdue reports whether a lane has been silent for so long that it is lost.
func (m *Monitor) Overdue(l *lanes.Lane) bool {
	since := m.silentSince(l)
	if since.IsZero() {
		return false
	}
	m.InOutage() // refreshes m.outage for lostAt
	at := m.lostAt(l, since)
	return !at.IsZero() && !m.step.Now().Before(at)
}
