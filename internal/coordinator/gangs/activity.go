package gangs

import (
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// The error message for a hang quotes the last output line of up to maxLastLines members, each cut to maxLastLineBytes.
	maxLastLines     = 3
	maxLastLineBytes = 110
)

// ObserveActivity records output or file activity of an ordinary program, for hang detection.
func (t *Table) ObserveActivity(l *lanes.Lane, in msg.KeeperActivity) {
	g := t.ActiveOfRun(in.Run)
	if g == nil || l.Run() != in.Run {
		return
	}
	if in.Storing {
		t.MarkTransferring(l, in.Run)
		if g.storing == nil {
			g.storing = make(map[int]bool)
		}
		g.storing[l.Member()] = true
	}
	if g.spec.Timeouts.Step == 0 {
		return
	}
	t.Watch(g).RecordActivity(t.step.Now())
	if in.LastLine != "" {
		if g.lastLines == nil {
			g.lastLines = make(map[int]string)
		}
		g.lastLines[l.Member()] = fmt.Sprintf("rank %d: %q", in.Rank, step.Elide(in.LastLine, maxLastLineBytes))
	}
}

// ProgramEnded reports whether a member's ranks have succeeded, even if it is still uploading their results.
func (g *Gang) ProgramEnded(l *lanes.Lane) bool {
	return !g.HasUnfinishedMemberOn(l) || g.storing[l.Member()]
}

// ReportsActivity reports whether all keepers report the program's activity, so that a lack of reports means that the
// program is inactive.
func (g *Gang) ReportsActivity() bool {
	return g.ordinary && g.spec.Timeouts.Step > 0 && g.AllKeepersKnown()
}

// LastOutput returns the last output lines of the first few members, for an error message.
func (g *Gang) LastOutput() string {
	var lines []string
	for member := range g.lanes {
		if line := g.lastLines[member]; line != "" && len(lines) < maxLastLines {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return "no rank has printed anything; if the program starts slowly, set start_timeout (gangd_start_timeout in a Nomad job)"
	}
	return "last output: " + strings.Join(lines, ", ")
}

// GPUWatch returns the attempt's GPU telemetry, and creates it on first use.
func (t *Table) GPUWatch(g *Gang) *telemetry.Watch {
	if g.gpuWatch == nil {
		g.gpuWatch = telemetry.NewWatch(len(g.lanes))
	}
	return g.gpuWatch
}

// MarkTransferring suspends idle detection while a member writes or transfers a checkpoint or result.
func (t *Table) MarkTransferring(l *lanes.Lane, run msg.Run) {
	if g := t.ActiveOfRun(run); g != nil && l.Run() == run {
		t.GPUWatch(g).ExcuseIdleness(t.step.Now())
	}
}

// DisplayedIdle returns how long the GPUs have been idle, or 0 for the short pauses that every gang has.
func (g *Gang) DisplayedIdle(now time.Time) time.Duration {
	if idle := g.gpuWatch.Idle(now); idle >= gang.MinIdleTimeout {
		return idle
	}
	return 0
}

// GPUActivity sums the current GPU activity of all members. If the gang is displayed as idle, all measured GPUs count as idle.
func (g *Gang) GPUActivity(now time.Time) (a client.GPUActivity) {
	for i := range g.lanes {
		a = telemetry.AddActivity(a, g.gpuWatch.Member(now, i).Activity())
	}
	if g.DisplayedIdle(now) > 0 {
		a.Idle = a.Measured
	}
	return a
}

// HasGPUWatch reports whether the attempt's GPUs are being watched.
func (g *Gang) HasGPUWatch() bool { return g.gpuWatch != nil }

// Telemetry returns the current GPU telemetry of all members together, or nil.
func (g *Gang) Telemetry(now time.Time) *client.Telemetry { return g.gpuWatch.Total(now) }

// MemberTelemetry returns the current telemetry of member i, or nil.
func (g *Gang) MemberTelemetry(now time.Time, i int) *client.Telemetry {
	return g.gpuWatch.Member(now, i).Total
}

// IdleWarned reports whether the gang has been warned of its idle timeout, and is still idle.
func (g *Gang) IdleWarned(now time.Time) bool {
	return g.gpuWatch.Warned() && g.gpuWatch.Idle(now) != 0
}
