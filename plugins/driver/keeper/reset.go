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

// resetTimeout bounds how long deleting a gang's files delays its end. A lane that needs longer closes instead.
const resetTimeout = 3 * time.Second

// memorySlack allows for the kernel's own memory, and for the delay of its statistics.
const memorySlack = 8 << 20

// resetter returns a lane to its state before its first gang, so that the hooks can prepare it again.
type resetter struct {
	hooks *launch.Chain
	ranks *ranks
	// scripts is held for reading by Nomad's commands, which can start at any time.
	scripts sync.RWMutex
	// vacant refuses them between two gangs.
	vacant atomic.Bool

	// The machine's states order all access to these.
	baseline *allocdir.Baseline
	err      error // why the lane can take no further gang
}

// remember records the lane's files before its first gang.
func (r *resetter) remember(c lane.Config) {
	_ = c.AllocDir.ProtectLogs(c.MountTargets()) // it changes permissions; the isolation hook repeats it, and logs a failure
	r.baseline, r.err = c.AllocDir.NewBaseline(c.TaskName, c.MountTargets())
}

// reset follows the end of a run's processes.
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
	if len(r.ranks.started()) > 0 {
		return errors.New("it still has processes")
	}
	r.hooks.Reset()
	r.vacant.Store(true)
	return cmp.Or(r.ranks.spawner.Reset(), r.baseline.Restore(), r.checkMemory())
}

// checkMemory fails if what a gang has left in the host's shared memory would count against the next one's limit.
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

// resetLane performs a Reset among the actions. It precedes the report of the run's end, and notes
// a failure there, so that the leader gives no gang to a lane that is not clean.
func (k *keeper) resetLane(actions []machine.Action) []machine.Action {
	if !slices.Contains(actions, machine.Action(machine.Reset{})) {
		return actions
	}
	k.stopRun()
	k.cancelStore() // frees its context
	err := k.resetter.reset()
	for _, a := range actions {
		if report, _ := a.(machine.Report); report.GetEnded() != nil && err != nil {
			report.GetEnded().Closing = true
			return append(actions, machine.Tell{Message: machine.Clip("The lane cannot be reused: "+err.Error(), machine.MaxMessageBytes)})
		}
	}
	return actions
}
