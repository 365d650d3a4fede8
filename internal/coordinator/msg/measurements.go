package msg

import (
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

// Workload identifies the gangs of one tenant in one tier.
type Workload struct{ Tier, Tenant string }

// StartMeasured reports the start of an attempt. The start is warm if it neither opened a lane nor switched a lane's model.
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
	// Fault is the code of a download error that occurred since the last report, if any.
	Fault weights.FaultCode
}

// IdleMeasured reports that an idle timeout warned about a gang, or stopped it.
type IdleMeasured struct {
	measured
	Workload
	Stopped bool
}

// The values of SwitchMeasured.Source.
const (
	SourceParked = "parked"
	SourceDisk   = "disk"
)

// SwitchMeasured reports the end of a model switch. Took is the keeper's own measurement, if it reported one.
type SwitchMeasured struct {
	measured
	Source string
	Failed bool
	Took   time.Duration
}

// PreloadMeasured reports that a lane was ordered to load a model in the background.
type PreloadMeasured struct{ measured }

// WarningMeasured reports a runner's warning. The runner chooses the class.
type WarningMeasured struct {
	measured
	Class string
}
