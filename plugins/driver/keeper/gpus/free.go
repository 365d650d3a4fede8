package gpus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	// freeTimeout is how long to wait for a killed job's children to release a GPU, or for NVML to confirm that the
	// GPU is free.
	freeTimeout = 10 * time.Second
	freeRecheck = 100 * time.Millisecond
)

// NVML is the part of NVIDIA's management library that a keeper uses. It reports a GPU's processes, its minor number
// (the N in /dev/nvidiaN), and why it is throttled.
type NVML interface {
	Usage(uuid string) (gpu.Usage, error)
	Minor(uuid string) (int, error)
	ThrottleReasons(uuid string) ([]string, error)
}

// Opener returns a function that opens NVML, and caches it after the first success. A node that simulates its GPUs
// simulates NVML too, so a failure to open NVML never counts as a free GPU.
func Opener(c lane.Node, log hclog.Logger) func() (NVML, error) {
	var mu sync.Mutex
	var library *gpu.Library
	return func() (NVML, error) {
		mu.Lock()
		defer mu.Unlock()
		if library == nil {
			opened, err := gpu.Open(gpu.Config{
				NVML: c.NVML, Log: log,
				Mock: gpu.Mock{Node: c.MockNode, GPUs: c.MockGPUs, FaultFile: c.FaultFile},
			})
			if err != nil {
				return nil, err
			}
			library = opened
		}
		return library, nil
	}
}

// awaitFree waits until no process uses the GPUs. After freeTimeout, it returns an error that names the remaining
// processes, or the GPU that could not be queried and why. NVML hangs if a GPU hangs, so the query runs in a
// goroutine that can be abandoned.
func awaitFree(ctx context.Context, open func() (NVML, error), gpus []lane.GPU) error {
	ctx, cancel := context.WithTimeout(ctx, freeTimeout)
	defer cancel()
	holders := "NVML is not responding"
	for {
		result := make(chan string, 1)
		go func() { result <- describeHolders(open, gpus) }()
		select {
		case holders = <-result:
			if holders == "" {
				return nil
			}
		case <-ctx.Done():
			return fmt.Errorf("%w after %v: %s", machine.ErrGPUsNotFree, freeTimeout, holders)
		}
		_ = retry.Sleep(ctx, freeRecheck) // the next round reports a timeout
	}
}

// describeHolders describes why the GPUs are not known to be free. It returns "" if they are free.
func describeHolders(open func() (NVML, error), gpus []lane.GPU) string {
	nvml, err := open()
	if err != nil {
		return fmt.Sprintf("NVML process query failed: %v", err)
	}
	var holders []string
	for _, g := range gpus {
		u, err := nvml.Usage(g.UUID)
		if err != nil {
			holders = append(holders, fmt.Sprintf("failed to query GPU %d (%s): %v", g.Index, g.UUID, err))
			continue
		}
		for _, p := range u.Holders() {
			holders = append(holders, fmt.Sprintf("process %d uses GPU %d (%s) with %d MiB", p.PID, g.Index, g.UUID, p.MemoryMiB))
		}
		if mib := u.OrphanedMiB(); mib > 0 {
			holders = append(holders, fmt.Sprintf("%d MiB of GPU %d (%s) are in use, but NVML reports no process", mib, g.Index, g.UUID))
		}
	}
	return strings.Join(holders, "; ")
}

// awaitEarlierLanes waits until earlier lanes on these GPUs have left no GPU memory and no processes, including
// processes that do not use the GPUs yet.
func (h Hook) awaitEarlierLanes(ctx context.Context, d *launch.LaneDraft) error {
	deadline := time.Now().Add(freeTimeout)
	for {
		leftovers, err := leftoverProcesses(d.LaneDir, d.Lane.GPUs)
		if err != nil {
			d.Log.Warn("failed to check for leftover processes of earlier lanes", "error", err)
		}
		if leftovers == "" {
			return awaitFree(ctx, h.NVML, d.Lane.GPUs)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w after %v: %s", machine.ErrGPUsNotFree, freeTimeout, leftovers)
		}
		if err := retry.Sleep(ctx, freeRecheck); err != nil {
			return err
		}
	}
}

// leftoverProcesses describes the processes of another lane that had one of the GPUs, or returns "". A lane whose
// exit is recorded has none, because its keeper ended them. If the keeper was killed, the driver plugin ends them.
func leftoverProcesses(own lane.Dir, gpus []lane.GPU) (string, error) {
	dirs, err := lane.List(filepath.Dir(string(own)))
	if err != nil {
		return "", err
	}
	for _, dir := range dirs {
		if _, err := dir.Exit(); dir == own || err == nil {
			continue
		}
		c, err := dir.Config()
		if errors.Is(err, fs.ErrNotExist) {
			continue // the lane has started nothing yet, or is being removed
		}
		if err != nil {
			return "", err
		}
		i := slices.IndexFunc(c.GPUs, func(g lane.GPU) bool { return slices.Contains(gpus, g) })
		if i < 0 {
			continue
		}
		pids, err := rankPIDs(dir)
		if err != nil {
			return "", err
		}
		if len(pids) > 0 {
			return fmt.Sprintf("lane %s, which used GPU %d (%s), left the processes %v running", c.Lane, c.GPUs[i].Index, c.GPUs[i].UUID, pids), nil
		}
	}
	return "", nil
}

// rankPIDs returns the processes of another lane's ranks.
func rankPIDs(dir lane.Dir) ([]int, error) {
	k, err := dir.Keeper()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the lane has not started any ranks yet
	}
	if err != nil {
		return nil, err
	}
	if pids, err := k.Group.PIDs(); len(pids) > 0 || err != nil {
		return pids, err
	}
	return dir.ProcessesByEnv()
}
