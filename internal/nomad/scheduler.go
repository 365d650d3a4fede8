package nomad

import (
	"context"
	"fmt"
)

// CheckScheduler returns a warning for each Nomad scheduler setting that can harm gangs, with the command that
// changes it. Lanes do not preempt each other, but higher-priority jobs may preempt lanes. Lanes are batch jobs, so
// enabling preemption for the batch scheduler also lets lanes preempt lower-priority jobs.
func (c *Client) CheckScheduler(ctx context.Context) (warnings []string, err error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	response, _, err := c.api.Operator().SchedulerGetConfiguration(opts)
	if err != nil {
		return nil, fmt.Errorf("read Nomad's scheduler configuration: %w", err)
	}
	config := response.SchedulerConfig
	if config == nil {
		return []string{"Nomad has no scheduler configuration yet: no leader was elected"}, nil
	}
	for _, p := range []struct {
		enabled                  bool
		kind, flag, extraWarning string
	}{
		{config.PreemptionConfig.BatchSchedulerEnabled, "batch", "-preempt-batch-scheduler",
			fmt.Sprintf(", and lanes may stop other jobs of priority %d or less", lanePriority-preemptionPriorityGap)},
		{config.PreemptionConfig.SystemSchedulerEnabled, "system", "-preempt-system-scheduler", ""},
		{config.PreemptionConfig.SysBatchSchedulerEnabled, "sysbatch", "-preempt-sysbatch-scheduler", ""},
		{config.PreemptionConfig.ServiceSchedulerEnabled, "service", "-preempt-service-scheduler", ""},
	} {
		if p.enabled {
			warnings = append(warnings, fmt.Sprintf(
				"Nomad lets %s jobs preempt: those of priority %d or more may stop single members of gangs%s: run `nomad operator scheduler set-config %s=false`",
				p.kind, lanePriority+preemptionPriorityGap, p.extraWarning, p.flag))
		}
	}
	if config.RejectJobRegistration {
		warnings = append(warnings, "Nomad rejects new jobs: no lane can open: run `nomad operator scheduler set-config -reject-job-registration=false`")
	}
	if config.PauseEvalBroker {
		warnings = append(warnings, "Nomad's evaluation broker is paused: no lane can open: run `nomad operator scheduler set-config -pause-eval-broker=false`")
	}
	return warnings, nil
}
