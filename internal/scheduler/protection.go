package scheduler

import "time"

// protectedUntil returns when a run may be preempted. keepsLanes is set if the preemptor
// uses the same weights, so that the run would not lose its load.
//
// Protection counts from the first step, so a load is never interrupted. It doubles with
// each attempt that was preempted without saving any progress, so every gang eventually
// advances, even one that cannot checkpoint.
func (r *run) protectedUntil(keepsLanes bool) time.Time {
	protection := r.tier.Protected
	if r.tier.ScaledProtection {
		protection = tuning.protection * r.restartCost(keepsLanes)
	}
	if protection = max(protection, r.slice); r.setbacks > 0 {
		protection = max(protection, tuning.stalledProtection)
		for range r.setbacks {
			protection = min(2*protection, maxEstimate)
		}
	}
	return r.ready.Add(protection)
}

// restartCost is the time that a checkpoint takes, plus the time that this attempt took to start.
func (r *run) restartCost(keepsLanes bool) time.Duration {
	startup := max(0, r.ready.Sub(r.began))
	if r.cold && keepsLanes {
		startup = max(0, startup-r.shape.load)
	}
	if c := r.spec.Checkpoint; c != nil {
		return startup + c.Cost
	}
	return startup
}

// starting reports whether a run's first step is overdue, so that its protection has no known end.
func (r *run) starting(c *Config, now time.Time) bool {
	return c.ConfirmsStarts && r.unconfirmed && !now.Before(r.ready)
}

// stopCost returns the cheapest way to stop a run within a grace period, and the run time
// that this loses.
func (r *run) stopCost(now time.Time, grace time.Duration, policy Policy) (time.Duration, Mode) {
	lost := r.unsaved(now)
	if c := r.spec.Checkpoint; policy.checkpoints(r.spec) && c.Cost <= min(grace, lost) {
		return c.Cost, Graceful
	}
	return lost, Hard
}
