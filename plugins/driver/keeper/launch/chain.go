// Package launch runs the hooks that prepare a lane and its runs, and builds the ranks' commands from
// the immutable configuration that results.
package launch

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Hook prepares one aspect of a launch. It sees what earlier hooks have put into the draft, and must
// not change the draft after it has returned.
type Hook interface {
	// PrepareLane is called before any rank starts, and again after each Chain.Reset. ctx lasts as long as the keeper.
	PrepareLane(ctx context.Context, a machine.Prepare, d *LaneDraft) error
	// PrepareRun is called before each run. ctx ends when the ranks have finished or aborted the run.
	PrepareRun(ctx context.Context, d *RunDraft) error
}

// LaneOnly is embedded by hooks that do nothing for a run.
type LaneOnly struct{}

func (LaneOnly) PrepareRun(context.Context, *RunDraft) error { return nil }

// RunOnly is embedded by hooks that do nothing for the lane.
type RunOnly struct{}

func (RunOnly) PrepareLane(context.Context, machine.Prepare, *LaneDraft) error { return nil }

// Chain calls hooks in order, and stops at the first that fails. It prepares one run at a time.
type Chain struct {
	hooks                     []Hook
	initial                   *Config
	lane, run                 atomic.Pointer[Config]
	laneCleanups, runCleanups cleanups
}

// NewChain returns a chain whose initial configuration has the template's program and user.
func NewChain(dir lane.Dir, c lane.Config, user *process.Credential, log hclog.Logger, hooks ...Hook) *Chain {
	chain := &Chain{hooks: hooks}
	d := LaneDraft{Log: log, Lane: c, LaneDir: dir, Task: taskdir.Dir{Path: c.TaskDir, User: user}, Program: TemplateProgram(c)}
	d.hostInterface = interfaceOf(c.Node.AdvertiseAddress)
	chain.initial = &Config{RunDraft{LaneDraft: d}}
	chain.lane.Store(chain.initial)
	return chain
}

// Latest returns the configuration of the latest run. Without a run, it returns the lane's configuration as far as it
// is prepared.
func (c *Chain) Latest() *Config { return cmp.Or(c.run.Load(), c.lane.Load()) }

// PrepareLane runs the hooks for the lane, and returns the configuration that all runs start from.
func (c *Chain) PrepareLane(ctx context.Context, a machine.Prepare) (*Config, error) {
	for _, hook := range c.hooks {
		d := c.lane.Load().draft(&c.laneCleanups)
		if err := hook.PrepareLane(ctx, a, &d); err != nil {
			return nil, err
		}
		c.lane.Store(&Config{RunDraft{LaneDraft: d}})
	}
	return c.lane.Load(), nil
}

// PrepareRun runs the hooks for a run, and returns its configuration. Nothing in it comes from an earlier run.
func (c *Chain) PrepareRun(ctx context.Context, a machine.Dispatch) (*Config, error) {
	d := RunDraft{LaneDraft: c.lane.Load().draft(&c.runCleanups), Dispatch: a, Env: make(map[string]string)}
	for _, hook := range c.hooks {
		if err := hook.PrepareRun(ctx, &d); err != nil {
			return nil, err
		}
	}
	c.run.Store(&Config{d})
	return c.run.Load(), nil
}

// CleanUpRun undoes PrepareRun in reverse order, even if PrepareRun failed.
func (c *Chain) CleanUpRun() { c.runCleanups.unwind() }

// CleanUpLane undoes PrepareLane in reverse order. It does not wait for a hook that is still running.
func (c *Chain) CleanUpLane() { c.laneCleanups.unwind() }

// Reset discards everything that the hooks have prepared. It must be called after CleanUpRun, while no hook is running.
func (c *Chain) Reset() {
	c.CleanUpLane()
	c.run.Store(nil)
	if image := c.lane.Swap(c.initial).d.Image; image != nil {
		image.Close()
	}
}

type cleanups struct {
	mu    sync.Mutex
	stack []func()
}

// OnCleanup registers f for the end of the lane or run that is being prepared.
func (c *cleanups) OnCleanup(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stack = append(c.stack, f)
}

func (c *cleanups) unwind() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range slices.Backward(c.stack) {
		f()
	}
	c.stack = nil
}
