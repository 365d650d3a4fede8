package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// resetTimeout limits how long deleting a gang's files delays the gang's end. A lane that needs longer closes instead.
const resetTimeout = 3 * time.Second

// memorySlack is how much memory may stay in use after a reset. It allows for the kernel's own memory, and for the
// delay of its statistics.
const memorySlack = 8 << 20

// resetter returns a lane to its state before its first gang, so that the hooks can prepare it again.
type resetter struct {
	hooks *launch.Chain
	ranks *ranks
	// scripts is read-locked while one of Nomad's commands, such as a script check, runs. Those commands can start at any time.
	scripts sync.RWMutex
	// vacant is true between two gangs, when Nomad's commands are refused.
	vacant atomic.Bool

	// These fields need no lock, because the machine's states serialize all access to them.
	baseline *allocdir.Baseline
	err      error // why the lane can take no further gang
}

// recordBaseline records the lane's files before its first gang.
func (r *resetter) recordBaseline(c lane.Config) {
	// This changes permissions, so it must precede the baseline. The isolation hook repeats it, and logs a failure.
	_ = c.AllocDir.ProtectLogs(c.MountTargets())
	r.baseline, r.err = c.AllocDir.NewBaseline(c.TaskName, c.MountTargets())
}

// reset resets the lane. It must be called after the run's processes have ended.
func (r *resetter) reset() error {
	done := make(chan error, 1)
	unusable := r.err
	go func() {
		r.hooks.CleanUpRun()
		if unusable != nil {
			done <- unusable
		} else {
			done <- r.restore()
		}
	}()
	select {
	case r.err = <-done:
	case <-time.After(resetTimeout):
		r.err = fmt.Errorf("deleting the gang's files takes longer than %v", resetTimeout)
	}
	return r.err
}

func (r *resetter) restore() error {
	r.scripts.Lock()
	defer r.scripts.Unlock()
	if len(r.ranks.lanePIDs()) > 0 {
		return errors.New("it still has processes")
	}
	r.hooks.Reset()
	r.vacant.Store(true)
	return cmp.Or(r.ranks.spawner.Reset(), r.baseline.Restore(), r.checkMemory())
}

// checkMemory fails if data that a gang has left in the host's shared memory would count against the next gang's limit.
func (r *resetter) checkMemory() error {
	group := r.ranks.group
	limit := r.ranks.cfg.MemoryBytes
	if group.Memory == "" || limit == 0 {
		return nil
	}
	held, err := group.UnreclaimableBytes()
	if held > max(limit/100, memorySlack) {
		return fmt.Errorf("%d MiB of its memory are still in use", held>>20)
	}
	return err
}

// resetLane performs the Reset action, if actions has one. It runs before the run's end is reported, and records a
// failure in that report, so that the leader assigns no gang to a lane that is not clean.
func (k *keeper) resetLane(actions []machine.Action) []machine.Action {
	if !slices.Contains(actions, machine.Action(machine.Reset{})) {
		return actions
	}
	k.stopRun()
	k.cancelStore() // only releases the context's resources
	err := k.resetter.reset()
	for _, a := range actions {
		if report, _ := a.(machine.Report); report.GetEnded() != nil && err != nil {
			report.GetEnded().Closing = true
			return append(actions, machine.EmitTaskEvent{Message: machine.Clip("The lane cannot be reused: "+err.Error(), machine.MaxMessageBytes)})
		}
	}
	return actions
}
