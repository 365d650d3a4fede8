package contract

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// Tier is the configuration of a priority class.
type Tier struct {
	Name     string `json:"name"`
	Priority int    `json:"priority,omitempty"`
	// Preempts names the tiers whose gangs may be stopped for a gang of this tier.
	Preempts []string `json:"preempts,omitempty"`
	// Grace is the longest that a gang of this tier waits for a victim to checkpoint and stop, including a victim
	// that borrowed guaranteed GPUs.
	Grace time.Duration `json:"grace_ns,omitempty"`
	// ScaledGrace extends Grace to the time that a victim needs to save, up to MaxWait. It applies only if a hard stop
	// would lose far more time than the save takes, or if a preemption has already destroyed the victim's work
	// (Gang.Lost).
	ScaledGrace bool `json:"scaled_grace,omitempty"`
	// MinShare is the fraction of the cluster's GPUs that the tier gets under contention, regardless of higher tiers.
	MinShare float64 `json:"min_share,omitempty"`
	// TargetWait is the target time from submission to the first step; 0 if there is none.
	TargetWait time.Duration `json:"target_wait_ns,omitempty"`
	// Protected is the time after its first step in which a gang is not preempted. If
	// ScaledProtection is set, that time scales with the gang's restart cost instead.
	Protected        time.Duration `json:"protected_ns,omitempty"`
	ScaledProtection bool          `json:"scaled_protection,omitempty"`
	// LostAfter is how long the tier's gangs keep running on a silent node; 0 selects the default. Only the
	// coordinator acts on it.
	LostAfter time.Duration `json:"lost_after_ns,omitempty"`
	// LostWriterWait is how long the coordinator holds a gang's restart for the unflushed writes of its lost node.
	LostWriterWait time.Duration `json:"lost_writer_wait_ns,omitempty"`
}

// Tenant is a tenant's weight, guarantee and cap.
type Tenant = fairshare.Tenant

// Organization is the weight, guarantee and cap of a group of tenants.
type Organization = fairshare.Organization

// Model is what a runner loads into GPU memory.
type Model struct {
	Name string `json:"name"`
	// Load is the time to load the model's weights onto cold GPUs.
	Load time.Duration `json:"load_ns,omitempty"`
	// Wake is the time to move its weights from a lane's host RAM to the GPUs.
	Wake time.Duration `json:"wake_ns,omitempty"`
	// MinWarm is the number of lanes that other models evict only as a last resort.
	MinWarm int `json:"min_warm,omitempty"`
	// Speed is the model's relative speed by GPU model. Run times are divided by it. The default is 1.
	Speed map[string]float64 `json:"speed,omitempty"`
}

// Config is the engine's configuration, which recordings call its rules. Only a Reconfigure event changes it.
type Config struct {
	// Levels names the topology levels, widest first.
	Levels []string `json:"levels,omitempty"`
	// Require is the level required of gangs that do not name one. Empty means gang.RequireNone.
	Require string `json:"require,omitempty"`
	Tiers   []Tier `json:"tiers,omitempty"`
	// Organizations group tenants. A tenant without an organization competes on its own.
	Organizations []Organization `json:"organizations,omitempty"`
	// Tenants lists the configured tenants. Any other tenant has weight 1.
	Tenants []Tenant `json:"tenants,omitempty"`
	// Models lists the configured models. Any other model loads instantly and runs at speed 1.
	Models []Model `json:"models,omitempty"`
	// Opening is the time to open a new lane, excluding the model load. It applies if no runner has the member's model loaded.
	Opening time.Duration `json:"opening_ns,omitempty"`
	// ConfirmsStarts is set if Began events report first steps. A run is then protected
	// until its event arrives, for at most MaxWait.
	ConfirmsStarts bool `json:"confirms_starts,omitempty"`
	// FloodLimit is how long one tenant's backlog may shut other tenants out of a lower
	// tier; 0 means no limit.
	FloodLimit time.Duration `json:"flood_limit_ns,omitempty"`
	// HalfLife is the half-life of past usage. If it is 0, only running gangs count.
	HalfLife time.Duration `json:"half_life_ns,omitempty"`
	// Reclaim selects the gangs that fair share may preempt within a tier.
	Reclaim Reclaim `json:"reclaim,omitempty"`
	// Consolidate lets gangs be moved, to start a blocked gang or to reach faster GPUs.
	Consolidate bool `json:"consolidate,omitempty"`
	// MinRun is how long an attempt runs before it is reclaimed or moved; 0 scales it with the restart cost.
	MinRun time.Duration `json:"min_run_ns,omitempty"`
	// PlansPerMinute limits the rate of preemption plans; 0 means no limit.
	PlansPerMinute int    `json:"plans_per_minute,omitempty"`
	Policy         Policy `json:"policy,omitempty"`
}

// Reclaim selects the victims of fair share.
type Reclaim string

// These values let fair share preempt, respectively: no gangs, the gangs that have saved a checkpoint, and all gangs
// with a checkpoint block.
const (
	ReclaimNone           Reclaim = ""
	ReclaimCheckpointed   Reclaim = "checkpointed"
	ReclaimCheckpointable Reclaim = "checkpointable"
)

// RequiredLevel returns the topology level within one domain of which a gang must run, or gang.RequireNone.
func (c Config) RequiredLevel(s *gang.Spec) string {
	return cmp.Or(s.Topology.Require, c.Require, gang.RequireNone)
}

// Reconfigured returns the configuration that results from a Reconfigure event. Levels, Opening, ConfirmsStarts and
// Policy cannot change.
func (c Config) Reconfigured(next Config) Config {
	next.Levels = c.Levels
	next.Opening = c.Opening
	next.ConfirmsStarts = c.ConfirmsStarts
	next.Policy = c.Policy
	return next
}

// Displaces reports whether the policy lets any gang stop another.
func (c *Config) Displaces() bool { return !c.Policy.Arrival && !c.Policy.NoPreemption }

// Reclaims reports whether a gang may stop another of its own tier.
func (c *Config) Reclaims() bool { return c.Reclaim != ReclaimNone && c.Displaces() }

// Consolidates reports whether runs may be moved.
func (c *Config) Consolidates() bool { return c.Consolidate && c.Displaces() }

// ByPriority orders tiers from the highest.
func ByPriority(a, b Tier) int { return cmp.Compare(b.Priority, a.Priority) }

// Policy disables parts of the scheduler, so that simulations can measure their effect. The zero value enables everything.
type Policy struct {
	// Arrival orders gangs by tier and arrival alone. It turns off fair share, guarantees and min_share.
	Arrival bool `json:"arrival,omitempty"`
	// Head lets only the first blocked gang hold a reservation, as in EASY backfilling.
	Head bool `json:"head,omitempty"`
	// NoReservations lets no gang hold a reservation.
	NoReservations bool `json:"no_reservations,omitempty"`
	// NoBackfill starts nothing behind a blocked gang.
	NoBackfill bool `json:"no_backfill,omitempty"`
	// NoTopology places gangs on the first nodes that fit. Required topology levels still apply.
	NoTopology bool `json:"no_topology,omitempty"`
	// NoCheckpoints chooses and stops victims as if none could checkpoint.
	NoCheckpoints bool `json:"no_checkpoints,omitempty"`
	NoPreemption  bool `json:"no_preemption,omitempty"`
	// NoWarmPools uses loaded weights only to break placement ties.
	NoWarmPools bool `json:"no_warm_pools,omitempty"`
}

// Checkpoints reports whether a gang can be stopped and resumed.
func (p Policy) Checkpoints(s *gang.Spec) bool { return s.Checkpoint != nil && !p.NoCheckpoints }

// ReservationsPerTier is the number of blocked gangs in a tier that may reserve GPUs.
const ReservationsPerTier = 4

// Reservations returns the number of blocked gangs per tier that may reserve GPUs.
func (p Policy) Reservations() int {
	switch {
	case p.NoReservations:
		return 0
	case p.Head:
		return 1
	}
	return ReservationsPerTier
}
