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

// Workload is a trace, and how its jobs become gangs.
type Workload struct {
	File string // for messages
	Jobs []Job
	// Tiers are tried in order for a job that names none; the default tier is for
	// those that none of them takes.
	Tiers []TierRule
	// Checkpoint is how gangs save their state; nil where they cannot.
	Checkpoint *gang.Checkpoint
}

// Scenario puts the workload in place of a scenario's gangs. Lanes open and close as in the
// agent. Widened counts the jobs whose GPUs were rounded up to divide evenly among
// their nodes. A job that is not a valid gang returns an *Error.
func (w *Workload) Scenario(on *config.Scenario) (s *config.Scenario, widened int, err error) {
	for _, r := range w.Tiers {
		if err := known(r.Tier, &on.Rules); err != nil {
			return nil, 0, err
		}
	}
	s = new(*on)
	s.Gangs = make([]config.ScenarioGang, 0, len(w.Jobs))
	s.UseAgentDefaults()
	s.Events = slices.DeleteFunc(slices.Clone(on.Events), func(e config.ScenarioEvent) bool { return e.Kind == config.Cancel })
	largest := 0
	for _, n := range s.Nodes {
		largest = max(largest, len(n.GPUs))
	}
	for _, p := range s.Capacity.Pools {
		largest = max(largest, p.GPUs)
	}
	for i := range w.Jobs {
		j := &w.Jobs[i]
		g, err := w.gang(j, largest, &s.Rules)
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

func (w *Workload) gang(j *Job, largest int, rules *scheduler.Config) (config.ScenarioGang, error) {
	spec := &gang.Spec{
		Name: fmt.Sprint("job-", j.Line), Tenant: cmp.Or(j.Tenant, config.DefaultTenant), Tier: tierNamed(w.tier(j), rules), GPUs: j.GPUs, Model: j.Model,
		Estimate: j.said(), Elastic: j.Elastic, Checkpoint: w.Checkpoint, InfraRetries: gang.MaxRetries,
	}
	if len(j.Elastic) == 0 {
		spec.GPUs, spec.GPUsPerNode = shape(j.GPUs, largest)
	}
	if err := known(spec.Tier, rules); err != nil {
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
		if r.takes(j) {
			return r.Tier
		}
	}
	return config.DefaultTier
}

func known(tier string, rules *scheduler.Config) error {
	var names []string
	for _, t := range rules.Tiers {
		if t.Name == tier {
			return nil
		}
		names = append(names, t.Name)
	}
	return fmt.Errorf("unknown tier %q: the cluster file has %s", tier, strings.Join(names, ", "))
}

// shape puts a job on as few nodes as can hold it, with as many GPUs on each:
// where those do not divide, it gets the few more that it takes.
func shape(gpus, largest int) (all, perNode int) {
	if gpus <= largest || largest == 0 {
		return gpus, gpus
	}
	members := (gpus + largest - 1) / largest
	perNode = (gpus + members - 1) / members
	return members * perNode, perNode
}
