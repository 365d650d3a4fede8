package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/retry"
)

const healthCheckPoll = 5 * time.Second

// healthChecker tests quarantined GPUs, and reports the results to the leader. Its only state is the
// check jobs in Nomad, so a new leader continues the checks of the previous one.
type healthChecker struct {
	cfg   config.HealthCheck
	nomad interface {
		GPUChecks(ctx context.Context) (map[string]nomad.GPUCheck, error)
		StartGPUCheck(ctx context.Context, name, template, node, uuid string) error
		PurgeGPUCheck(ctx context.Context, name string) error
	}
	leader interface {
		Quarantines(ctx context.Context) ([]ganginfo.QuarantineStatus, error)
		PassHealthCheck(ctx context.Context, q gang.Quarantine) error
		FailHealthCheck(ctx context.Context, q gang.Quarantine) error
	}
}

// runHealthChecks reconciles the checks whenever this agent is the leader, until ctx ends.
func (a *agent) runHealthChecks(ctx context.Context, log hclog.Logger) error {
	if a.cfg.HealthCheck.Template == "" {
		return nil
	}
	checker := healthChecker{a.cfg.HealthCheck, a.nomad, a.loop}
	for failing := false; retry.Sleep(ctx, healthCheckPoll) == nil; {
		if !a.loop.Leading() {
			continue
		}
		err := checker.reconcile(ctx, time.Now())
		if err != nil && !failing && ctx.Err() == nil {
			log.Warn("failed to run GPU health checks; will retry", "error", err)
		}
		failing = err != nil
	}
	return ctx.Err()
}

// checkName returns the name of a quarantine's check. It includes the quarantine's start time, so that an old result
// cannot end a new quarantine.
func checkName(q gang.Quarantine) string { return fmt.Sprintf("%s.%d", q.UUID, q.Since) }

func (h healthChecker) reconcile(ctx context.Context, now time.Time) error {
	checks, err := h.nomad.GPUChecks(ctx)
	if err != nil {
		return err
	}
	quarantines, err := h.leader.Quarantines(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, q := range quarantines {
		name := checkName(q.Quarantine)
		check, started := checks[name]
		if check.Rejected {
			errs = append(errs, h.leader.FailHealthCheck(ctx, q.Quarantine))
		}
		switch {
		case q.Lane != "" || q.NodeID == "": // hung processes still hold the GPU, or its node is unknown
		case q.Manual: // the operator may know of a fault that the check cannot find
		case !started:
			errs = append(errs, h.nomad.StartGPUCheck(ctx, name, h.cfg.Template, q.NodeID, q.UUID))
		case check.Passed:
			errs = append(errs, h.leader.PassHealthCheck(ctx, q.Quarantine))
		case now.Sub(check.Submitted) >= h.cfg.Interval:
			continue // purged below, and started again by the next pass
		}
		delete(checks, name)
	}
	for name := range checks {
		errs = append(errs, h.nomad.PurgeGPUCheck(ctx, name))
	}
	return errors.Join(errs...)
}

// checkHealthChecks reports an unusable health check template, and failed health checks.
func (c *checkup) checkHealthChecks(ctx context.Context) (out []ganginfo.Condition) {
	cfg := c.cfg.HealthCheck
	if cfg.Template == "" {
		return nil
	}
	if err := c.nomad.ValidateGPUCheck(ctx, cfg.Template); err != nil {
		return []ganginfo.Condition{{Where: "nomad", Problem: "the health check cannot run: " + err.Error(), Remedy: "register the job that health_check.template names"}}
	}
	if c.loop == nil {
		return nil
	}
	// Errors are ignored, because other findings report an unresponsive Nomad or leader.
	checks, _ := c.nomad.GPUChecks(ctx)
	quarantines, _ := c.loop.Quarantines(ctx)
	for _, q := range quarantines {
		if check := checks[checkName(q.Quarantine)]; check.Failure != "" {
			out = append(out, ganginfo.Condition{
				Where:   q.Node,
				Problem: fmt.Sprintf("GPU %d failed its health check: %s", q.Index, check.Failure),
				Remedy:  fmt.Sprintf("repair the GPU; the check repeats every %s, or at once after `nomad job stop -purge %s`", cfg.Interval, check.Job),
			})
		}
	}
	return out
}
