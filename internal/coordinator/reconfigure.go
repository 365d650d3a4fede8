package coordinator

import (
	"reflect"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// Reconfigure replaces the parts of Config that can change during a term.
type Reconfigure struct {
	Rules                           scheduler.Config
	Policy                          policy.Rules
	Capacity                        capacity.Config
	MaxQueue, MaxOpening            int
	ReadyTimeout, BlobOutageTimeout time.Duration
}

func (Reconfigure) input() {}

// ApplyTo copies the settings into a configuration.
func (in Reconfigure) ApplyTo(cfg *Config) {
	cfg.Rules, cfg.Capacity = cfg.Rules.Reconfigured(in.Rules), in.Capacity
	cfg.Policy = in.Policy
	cfg.MaxQueue, cfg.MaxOpening = in.MaxQueue, in.MaxOpening
	cfg.ReadyTimeout, cfg.BlobOutageTimeout = in.ReadyTimeout, in.BlobOutageTimeout
}

func (c *Core) reconfigure(in Reconfigure) {
	in.ApplyTo(&c.cfg)
	c.pools.reconfigure(in.Capacity)
	c.budgets.due = zeroTime
	defer c.enforceBudgets()
	if reflect.DeepEqual(c.cfg.Rules, c.engine.Rules()) {
		return
	}
	c.ledger.SetHalfLife(c.cfg.Rules.HalfLife)
	if err := c.engine.tell(scheduler.Reconfigure{Rules: c.cfg.Rules}); err != nil {
		c.fault("reconfigure scheduler: %w", err)
	}
	c.estimator.reportLoads() // for models whose configured load is gone
}

// Rules returns the scheduling policy in force. Callers must not modify it.
func (v View) Rules() scheduler.Config { return v.core.cfg.Rules }
