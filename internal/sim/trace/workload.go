package trace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Workload is a trace with the rules that convert its jobs to gangs.
type Workload struct {
	File string // File is the trace's file name, for error messages.
	Jobs []Job
	// Tiers lists the rules that are tried, in order, for a job without a tier. A job that matches none gets the default tier.
	Tiers []TierRule
	// Checkpoint is the checkpoint configuration of all gangs, or nil if they cannot checkpoint.
	Checkpoint *gang.Checkpoint
}

// Scenario returns a copy of a scenario with the workload in place of its gangs. Lanes open, close and park as
// they do by default. widened counts the jobs whose GPUs were rounded up to divide evenly among their nodes. If a job
// is not a valid gang, the error is an *Error.
func (w *Workload) Scenario(base *config.Scenario) (s *config.Scenario, widened int, err error) {
	for _, r := range w.Tiers {
		if err := checkTier(r.Tier, &base.Rules); err != nil {
			return nil, 0, err
		}
	}
	s = new(*base)
	s.Gangs = make([]config.ScenarioGang, 0, len(w.Jobs))
	s.UseAgentDefaults()
	if slices.ContainsFunc(w.Jobs, func(j Job) bool { return j.Model != "" }) {
		s.UseDefaultParking()
	}
	s.Rules.Models = withLoadTimes(base.Rules.Models, w.Jobs)
	s.Events = slices.DeleteFunc(slices.Clone(base.Events), func(e config.ScenarioEvent) bool { return e.Kind == config.Cancel })
	maxNodeGPUs := 0
	for _, n := range s.Nodes {
		maxNodeGPUs = max(maxNodeGPUs, len(n.GPUs))
	}
	for _, p := range s.Capacity.Pools {
		maxNodeGPUs = max(maxNodeGPUs, p.GPUs)
	}
	for i := range w.Jobs {
		j := &w.Jobs[i]
		g, err := w.gang(j, maxNodeGPUs, &s.Rules)
		if err != nil {
			return nil, 0, err
		}
		g.Spec.Template = s.TemplateFor(j.Template)
		if g.Spec.GPUs > j.GPUs {
			widened++
		}
		s.Gangs = append(s.Gangs, g)
	}
	return s, widened, nil
}

// gang converts a job to a gang. maxNodeGPUs is the number of GPUs of the largest node.
func (w *Workload) gang(j *Job, maxNodeGPUs int, rules *scheduler.Config) (config.ScenarioGang, error) {
	spec := &gang.Spec{
		Name: fmt.Sprint("job-", j.Line), Tenant: cmp.Or(j.Tenant, config.DefaultTenant), Tier: tierNamed(w.tier(j), rules), GPUs: j.GPUs, Model: j.Model,
		Estimate: j.userEstimate(), Elastic: j.Elastic, Checkpoint: w.Checkpoint, InfraRetries: gang.MaxRetries,
	}
	if len(j.Elastic) == 0 {
		spec.GPUs, spec.GPUsPerNode = splitAcrossNodes(j.GPUs, maxNodeGPUs)
	}
	if err := checkTier(spec.Tier, rules); err != nil {
		return config.ScenarioGang{}, &Error{File: w.File, Line: j.Line, Problem: err.Error()}
	}
	if err := spec.ValidateDemand(); err != nil {
		return config.ScenarioGang{}, &Error{File: w.File, Line: j.Line, Problem: err.Error()}
	}
	g := config.ScenarioGang{ID: gang.ID(spec.Name), Spec: spec, At: j.At, Duration: j.Duration, Line: j.Line}
	g.SetDeadline(j.Deadline)
	return g, nil
}

func (w *Workload) tier(j *Job) string {
	if j.Tier != "" {
		return j.Tier
	}
	for _, r := range w.Tiers {
		if r.matches(j) {
			return r.Tier
		}
	}
	return config.DefaultTier
}

func checkTier(tier string, rules *scheduler.Config) error {
	var names []string
	for _, t := range rules.Tiers {
		if t.Name == tier {
			return nil
		}
		names = append(names, t.Name)
	}
	return fmt.Errorf("unknown tier %q: the cluster file has %s", tier, strings.Join(names, ", "))
}

// splitAcrossNodes divides a job evenly among as few nodes as possible. If its GPUs do not divide evenly, the total
// is rounded up.
func splitAcrossNodes(gpus, maxNodeGPUs int) (total, perNode int) {
	if gpus <= maxNodeGPUs || maxNodeGPUs == 0 {
		return gpus, gpus
	}
	members := (gpus + maxNodeGPUs - 1) / maxNodeGPUs
	perNode = (gpus + members - 1) / members
	return members * perNode, perNode
}
