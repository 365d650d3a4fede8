package view

import (
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// describeGPUs adds the telemetry of a placed gang, and the utilization that is not charged yet.
func (v *Reader) describeGPUs(g *gangs.Gang, s *ganginfo.Status) {
	for _, l := range g.Lanes() {
		if l.Run() == g.Run() && !l.Charged() {
			s.Utilization = s.Utilization.Plus(l.Utilization())
		}
	}
	if v.src.Gangs.ActiveOfRun(g.Run()) == nil {
		return
	}
	now := v.Now()
	s.Telemetry = g.Telemetry(now)
	s.IdleMillis = g.DisplayedIdle(now).Milliseconds()
	s.IdleWarning = v.idleWarning(g)
	for i := range s.Lanes {
		s.Lanes[i].Telemetry = g.MemberTelemetry(now, i)
	}
}

// hostTelemetry returns a node's current report, or nil.
func (v *Reader) hostTelemetry(n *cluster.Node) *telemetry.Host {
	if len(n.GPUs) == 0 {
		return nil
	}
	return v.src.Telemetry.Host(v.Now(), n.GPUs[0].UUID)
}

func (v *Reader) describeNodeGPUs(n *cluster.Node, s *client.NodeStatus) {
	host := v.hostTelemetry(n)
	if host == nil {
		return
	}
	s.Telemetry = host.Total
	for i := range s.GPUs {
		gpu := &s.GPUs[i]
		gpu.Telemetry = host.Of(gpu.UUID)
		l := v.src.Lanes.Holder(gpu.UUID)
		gpu.TelemetryOfGang = l != nil && l.Gang() != "" && host.Within(l.HeldSince(), host.Received) && v.src.Lanes.Occupies(l)
	}
}

// sampledGangs yields the launching and running gangs that have had a sample.
func (v *Reader) sampledGangs(yield func(*gangs.Gang) bool) {
	for _, g := range v.src.Gangs.All() {
		if g.HasGPUWatch() && v.src.Gangs.ActiveOfRun(g.Run()) != nil && !yield(g) {
			return
		}
	}
}

// addActivity adds the current use of allocated GPUs to the shares.
func (v *Reader) addActivity(s *client.Shares) {
	byTenant := make(map[string]client.GPUActivity)
	for g := range v.sampledGangs {
		a := g.GPUActivity(v.Now())
		s.Activity = telemetry.AddActivity(s.Activity, a)
		byTenant[g.Tenant()] = telemetry.AddActivity(byTenant[g.Tenant()], a)
	}
	for i := range s.Tenants {
		s.Tenants[i].Activity = byTenant[s.Tenants[i].Name]
	}
}

// idleWarning returns a gang's idle warning, or "". The text is constant while the warning is active, so that
// watchers are notified once.
func (v *Reader) idleWarning(g *gangs.Gang) string {
	timeout := v.src.Policy.IdleTimeout(g.Spec())
	if !g.IdleWarned(v.Now()) || timeout.After == 0 {
		return ""
	}
	return fmt.Sprintf("its GPUs are idle; it fails once they have been idle for %s", timeout)
}
