package main

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	passthrough "github.com/hashicorp/nomad-autoscaler/plugins/builtin/strategy/pass-through/plugin"
	"github.com/hashicorp/nomad-autoscaler/sdk"
)

// actuator applies one pool's policy for an Autoscaler whose targets bypass the guard, as in the configuration of 0.3.
//
// No count is safe to give such a target. It reads the group's size again when it acts, so even an increase
// removes nodes if the group has grown meanwhile. The actuator uses its own instance of the target, behind a guard.
type actuator struct {
	// mu is held during an evaluation and its action, which outlasts a reload.
	mu     sync.Mutex
	target *targetInstance
	// config is the version that target was started with.
	config      *safety
	cooldownEnd time.Time
}

// evaluate starts the action that the Autoscaler would take for a wanted count, unless one is in progress.
func (a *actuator) evaluate(config *safety, pool string, wanted int) error {
	if !a.mu.TryLock() {
		hclog.Default().Info("skipping scaling, target still scaling", "pool", pool)
		return nil
	}
	policy, action, err := a.plan(config, pool, wanted)
	if action == nil {
		a.mu.Unlock()
		return err
	}
	go func() {
		defer a.mu.Unlock()
		a.scale(policy, *action)
	}()
	return nil
}

// plan returns no action if none is due.
func (a *actuator) plan(config *safety, pool string, wanted int) (*sdk.ScalingPolicy, *sdk.ScalingAction, error) {
	policy, err := config.policies.of(pool)
	if err != nil || time.Now().Before(a.cooldownEnd) {
		return nil, nil, err
	}
	status, err := a.status(config, policy.Target)
	if err != nil {
		a.stopTarget() // the next evaluation starts another
		return nil, nil, fmt.Errorf("read its group's size from target %q: %w", policy.Target.Name, err)
	}
	if !status.Ready { // its count may then be unset
		return nil, nil, nil
	}
	check := &sdk.ScalingCheckEvaluation{Check: policy.Checks[0], Metrics: sdk.TimestampedMetrics{{Value: float64(wanted)}}, Action: new(sdk.ScalingAction)}
	if check, err = passthrough.NewPassThroughPlugin(hclog.Default()).Run(check, status.Count); err != nil {
		return nil, nil, fmt.Errorf("policy %q: %w", policy.ID, err)
	}
	check.Action.CapCount(policy.Min, policy.Max)
	if check.Action.Direction == sdk.ScaleDirectionNone || check.Action.Count == status.Count {
		return nil, nil, nil
	}
	return policy, check.Action, nil
}

func (a *actuator) status(config *safety, group *sdk.ScalingPolicyTarget) (_ *sdk.TargetStatus, err error) {
	if a.target == nil || a.config != config {
		a.stopTarget()
		if a.target, err = config.targets.start(group.Name); err != nil {
			return nil, err
		}
		a.config = config
	}
	return a.target.status(group.Config, config.targets.timeout)
}

func (a *actuator) scale(policy *sdk.ScalingPolicy, action sdk.ScalingAction) {
	log := hclog.Default().With("policy", policy.ID, "desired_count", action.Count)
	if policy.Target.Config["dry-run"] == "true" {
		log.Info("not scaling target in a dry run")
	} else {
		log.Info("scaling target through the guard")
		err := a.target.scale(action, policy.Target.Config)
		if _, skipped := errors.AsType[*sdk.TargetScalingNoOpError](err); skipped {
			log.Debug("scaling action was a no-op", "reason", err)
			return
		}
		if err != nil {
			log.Error("unable to scale target", "error", err)
			return
		}
	}
	if a.cooldownEnd = time.Now().Add(policy.Cooldown); action.Direction == sdk.ScaleDirectionUp {
		a.cooldownEnd = time.Now().Add(policy.CooldownOnScaleUp)
	}
}

// release stops the target unless it is in use.
func (a *actuator) release() {
	if a.mu.TryLock() {
		defer a.mu.Unlock()
		a.stopTarget()
	}
}

func (a *actuator) stopTarget() {
	if a.target != nil {
		a.target.stop()
		a.target = nil
	}
}
