package machine

import (
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// A lane parks models if Prepare.Parking is set and every rank is then reported as
// Said{Message: runner.Hello{Parking: true}}. Each copy of a model goes through
//
//	OpenModel, runner.Load, MeasureModel, any number of runner.Wake, runner.Evict, CloseModel

// The actions of a lane that parks models.
type (
	// OpenModel leases a model's files, and creates its shared directory. Answered by ModelOpened.
	OpenModel struct {
		ID   int
		Name string
		// Version is the digest of the model's pin, or empty if it is not in the registry.
		Version string
	}
	// Broadcast sends a runner.Load, Wake or Evict to all ranks.
	Broadcast struct{ Message runner.Message }
	// MeasureModel finds the size of a model's shared directory. Answered by ModelMeasured.
	MeasureModel struct{ ID int }
	// CloseModel undoes OpenModel, even one that failed. Answered by ModelClosed.
	CloseModel struct{ ID int }
	// BeginSwitch directs the ranks' output to the log of a run.
	BeginSwitch struct{ Run *linkpb.Run }
)

// The events of a lane that parks models.
type (
	// ModelOpened gives the paths at which the ranks see a model's directories.
	ModelOpened struct {
		ID             int
		Dir, SharedDir string
		// FileBytes is the size of the pinned files, or 0.
		FileBytes int64
		Err       error
	}
	// ModelMeasured answers MeasureModel.
	ModelMeasured struct {
		ID          int
		SharedBytes int64
		Err         error
	}
	// ModelClosed answers CloseModel.
	ModelClosed struct{ ID int }
	// ModelDiscarded says that the cached files of an open model were damaged or modified.
	ModelDiscarded struct {
		ID  int
		Err error
	}
	// MemorySampled says how much more unreclaimable memory the lane can safely use. It is negative
	// near the lane's memory limit. A lane without a limit gets no samples.
	MemorySampled struct{ HeadroomBytes int64 }
)
