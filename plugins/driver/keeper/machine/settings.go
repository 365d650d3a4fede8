package machine

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// settings is the part of a lane's configuration that the machine uses. It does not change.
type settings struct {
	name         string
	ranks        int
	gpusPerRank  int
	resident     bool // the runner speaks the protocol and stays between runs
	resettable   bool
	killGrace    time.Duration
	stopTimeout  time.Duration // if not 0, replaces the time limit of a cancellation, and is the minimum limit of other aborts
	admitTimeout time.Duration
	readyTimeout time.Duration
	checkpoints  taskconfig.Checkpoint
	memory       memoryLimit
}

func newSettings(c lane.Config) *settings {
	admitWithin := admitTimeout
	if c.LoadTogether {
		admitWithin = admitTogetherTimeout
	}
	return &settings{
		name:         c.Lane,
		ranks:        c.Ranks(),
		gpusPerRank:  c.GPUsPerRank(),
		resident:     c.Protocol != taskconfig.ProtocolNone,
		resettable:   c.Resettable(),
		killGrace:    c.KillGrace,
		stopTimeout:  c.StopTimeout,
		admitTimeout: admitWithin,
		readyTimeout: c.ReadyTimeout,
		checkpoints:  CheckpointSettings(c, nil),
		memory:       memoryLimit{bytes: c.MemoryBytes, policy: c.Overrides},
	}
}

// stopGrace returns the time between SIGTERM and SIGKILL when gangd stops a run. Runners that speak the protocol get
// neither signal.
func (s *settings) stopGrace() time.Duration {
	if s.resident {
		return 0
	}
	return s.killGrace
}

// CheckpointSettings returns the template's settings with the gang's options.
func CheckpointSettings(c lane.Config, run *linkpb.Run) taskconfig.Checkpoint {
	return withOptions(cmp.Or(c.Checkpoint, taskconfig.DefaultCheckpoint()), run)
}

func withOptions(template taskconfig.Checkpoint, run *linkpb.Run) taskconfig.Checkpoint {
	var options gang.CheckpointOptions
	_ = json.Unmarshal(run.GetCheckpointOptions(), &options) // empty if the gang sets none
	return template.With(options)
}
