package coordinator

import (
	"cmp"
	"reflect"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// Config configures the Core for one term.
type Config struct {
	// Rules configure the scheduler's engine.
	Rules scheduler.Config
	// Policy limits what tenants may submit.
	Policy policy.Rules
	Fence  gang.Fence
	// Weights configures the distribution of pinned versions.
	Weights weights.Settings
	// Capacity holds the autoscaling pools at the start of the term.
	Capacity capacity.Config
	// RequiredCheck specifies when GPUs must pass a check.
	RequiredCheck check.Requirement
	// SealKey verifies that a term which a keeper claims to have seen was announced by a real leader.
	SealKey gang.SealKey
	// ReadyTimeout is the default limit on the time from placement until all members are ready.
	ReadyTimeout time.Duration
	// BlobOutageTimeout is how long a result waits on its node for the blob store.
	BlobOutageTimeout time.Duration
	// Lease is the minimum time that a keeper waits for a leader before it pauses a run that can write to shared storage.
	Lease time.Duration
	// LaneIdle is how long a lane stays open without a gang; 0 disables idle lanes.
	LaneIdle time.Duration
	// MaxQueue limits the queued gangs. MaxFinished limits the ended gangs that are not archived.
	MaxQueue, MaxFinished int
	// MaxOpening limits the lanes that were submitted to Nomad and are not placed yet; 0 is unlimited.
	MaxOpening int
	// Retention is how long unused learned timings and the quarantines of replaced GPUs are kept. If it is 0, they
	// and the usage history are kept forever.
	Retention time.Duration
	// Applied is called with the events and decisions of each round of the engine, so that they can be recorded. It may be nil.
	Applied feed.Recorder
	// AuditTimers makes every tick verify the timers against a full scan of the lanes and gangs. Only tests set it.
	AuditTimers bool
}

// Apply copies the reloadable settings into the configuration.
func (cfg *Config) Apply(in msg.Reconfigure) {
	cfg.Rules = cfg.Rules.Reconfigured(in.Rules)
	cfg.Capacity = in.Capacity
	cfg.Policy = in.Policy
	cfg.MaxQueue = in.MaxQueue
	cfg.MaxOpening = in.MaxOpening
	cfg.ReadyTimeout = in.ReadyTimeout
	cfg.BlobOutageTimeout = in.BlobOutageTimeout
}

func (cfg *Config) readyTimeout(g *gangs.Gang) time.Duration {
	return cmp.Or(g.Spec().ReadyTimeout, cfg.ReadyTimeout)
}

func (c *Core) reconfigure(in msg.Reconfigure) {
	c.cfg.Apply(in)
	c.pools.Reload(in.Capacity)
	c.budgets.nextCheck = time.Time{}
	defer c.budgets.enforce()
	if reflect.DeepEqual(c.cfg.Rules, c.engine.Rules()) {
		return
	}
	c.ledger.SetHalfLife(c.cfg.Rules.HalfLife)
	c.engine.Report(scheduler.Reconfigure{Rules: c.cfg.Rules}, "reconfigure scheduler")
	c.estimator.ReportLoads() // for models that no longer have a configured load time
}
