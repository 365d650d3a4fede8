package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// Measurement is an action that only updates metrics.
type Measurement interface {
	Action
	measurement()
}

type measured struct{}

func (measured) action()      {}
func (measured) measurement() {}

// Workload is the gangs of one tenant in one tier.
type Workload struct{ Tier, Tenant string }

func (g *entry) workload() Workload { return Workload{g.rec.Tier, g.rec.Tenant} }

// queuedFor is the time since the gang last became eligible to start.
func (g *entry) queuedFor(now time.Time) time.Duration {
	return max(0, now.Sub(time.UnixMilli(cmp.Or(g.rec.Times.Queued, g.rec.Accepted))))
}

// StartMeasured reports an attempt. It is warm if it neither opened a lane nor switched one's model.
type StartMeasured struct {
	measured
	Workload
	Warm   bool
	Waited time.Duration
}

// FirstStepMeasured reports a gang's time to its first step.
type FirstStepMeasured struct {
	measured
	Workload
	Took time.Duration
}

// PreemptionMeasured reports an attempt that gangd stopped in order to run it again.
type PreemptionMeasured struct {
	measured
	Workload
	Cause string
}

// LossMeasured reports run time that has to be repeated.
type LossMeasured struct {
	measured
	Workload
	GPUSeconds float64
}

// EndMeasured reports a gang's terminal state.
type EndMeasured struct {
	measured
	Workload
	State gang.State
}

// DownloadMeasured reports the progress of a weights download since the node's last report.
type DownloadMeasured struct {
	measured
	FromOrigin bool
	Bytes      int64
	// Fault is empty unless a new one occurred.
	Fault weights.FaultCode
}

func (s *stats) preempted(g *entry, cause string) {
	s.act(PreemptionMeasured{Workload: g.workload(), Cause: cause})
}

func (s *stats) ended(g *entry) {
	if !g.spec.Warmup {
		s.act(EndMeasured{Workload: g.workload(), State: g.rec.State})
	}
}

// measureDownloads compares two consecutive reports of a host.
func measureDownloads(previous, current weights.Report) (out []Action) {
	if previous.Secret != current.Secret {
		return nil // the first report on a connection may repeat what has been counted
	}
	for _, c := range current.Copies {
		var before weights.Copy
		if i := slices.IndexFunc(previous.Copies, func(p weights.Copy) bool { return p.Digest == c.Digest }); i >= 0 {
			before = previous.Copies[i]
		}
		m := DownloadMeasured{FromOrigin: cmp.Or(c.Source, before.Source) == weights.Origin, Bytes: max(0, c.Received-before.Received)}
		if c.Assignment != before.Assignment || c.Fault.Code != before.Fault.Code {
			m.Fault = c.Fault.Code
		}
		if m.Bytes > 0 || m.Fault != "" {
			out = append(out, m)
		}
	}
	return out
}
