package coordinator

import (
	"fmt"
	"reflect"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// admission refuses the gangs that could not run even with every pool at its maximum.
type admission struct {
	env *env
	// ceiling is built on first use, from rules.
	ceiling *capacity.Ceiling
	rules   scheduler.Config
}

func (a *admission) reset() { a.ceiling = nil }

// check replaces scheduler.Engine.Check.
func (a *admission) check(spec gang.Spec) (perNode int, err error) {
	if !a.env.pools.Enabled() {
		return a.env.engine.Check(spec)
	}
	if err := a.build(); err != nil {
		return 0, fmt.Errorf("model the pools at their maximum: %w", err)
	}
	perNode, refusal := a.ceiling.Check(spec)
	if refusal == nil {
		return perNode, nil
	}
	// The present nodes may be larger or more than configured.
	if perNode, err = a.env.engine.Check(spec); err != nil {
		return 0, refusal
	}
	return perNode, nil
}

func (a *admission) build() (err error) {
	if a.ceiling != nil && reflect.DeepEqual(a.rules, a.env.cfg.Rules) {
		return nil
	}
	a.rules = a.env.cfg.Rules
	a.ceiling, err = capacity.NewCeiling(a.rules, a.env.pools.Config().Pools)
	for _, n := range a.env.engine.Cluster().Nodes() {
		a.nodeChanged(n.ID)
	}
	return err
}

func (a *admission) nodeChanged(id string) {
	if a.ceiling == nil {
		return
	}
	var err error
	if n := a.env.engine.Cluster().Node(id); n != nil && a.env.pools.poolOf(id) == nil {
		err = a.ceiling.SetNode(n.Spec)
	} else {
		err = a.ceiling.RemoveNode(id)
	}
	if err != nil {
		a.env.fault("update node %s for admission: %w", id, err)
	}
}

// largestPoolNode returns the most GPUs per node among the pools that a gang may use, and
// whether its requirements exclude any pool.
func (a *admission) largestPoolNode(spec *gang.Spec) (gpus int, restricted bool) {
	allowed := a.env.pools.allowedPools(a.env.templateNodes.requirements(spec))
	for _, p := range allowed {
		if gang.GPUMatches(spec.GPU, p.GPU) {
			gpus = max(gpus, p.GPUs)
		}
	}
	return gpus, len(allowed) < len(a.env.pools.Config().Pools)
}
