package autoscale

import (
	"fmt"
	"reflect"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
)

// Check is like scheduler.Engine.Check, but assumes that every pool is at its maximum.
func (a *Autoscaler) Check(spec gang.Spec) (perNode int, err error) {
	if !a.Enabled() {
		return a.engine.Check(spec)
	}
	if err := a.buildCeiling(); err != nil {
		return 0, fmt.Errorf("model the pools at their maximum: %w", err)
	}
	perNode, refusal := a.ceiling.Check(spec)
	if refusal == nil {
		return perNode, nil
	}
	// The gang may still fit the current nodes, which can be larger or more numerous than the pools' configuration says.
	perNode, err = a.engine.Check(spec)
	if err != nil {
		return 0, refusal
	}
	return perNode, nil
}

func (a *Autoscaler) buildCeiling() (err error) {
	if a.ceiling != nil && reflect.DeepEqual(a.ceilingRules, a.engine.Rules()) {
		return nil
	}
	a.ceilingRules = a.engine.Rules()
	a.ceiling, err = capacity.NewCeiling(a.ceilingRules, a.Config().Pools)
	for _, n := range a.engine.Cluster().Nodes() {
		a.updateCeiling(n.ID)
	}
	return err
}

func (a *Autoscaler) updateCeiling(id string) {
	if a.ceiling == nil {
		return
	}
	var err error
	if n := a.engine.Cluster().Node(id); n != nil && a.PoolOf(id) == nil {
		err = a.ceiling.SetNode(n.Spec)
	} else {
		err = a.ceiling.RemoveNode(id)
	}
	if err != nil {
		a.step.ReportInternalError("update node %s for admission: %w", id, err)
	}
}

// LargestPoolNode returns the most GPUs per node among the pools that a gang may use, and
// whether its requirements exclude any pool.
func (a *Autoscaler) LargestPoolNode(spec *gang.Spec) (gpus int, restricted bool) {
	allowed := a.AllowedPools(a.templateNodes.Requirements(spec))
	for _, p := range allowed {
		if gpumodel.Matches(spec.GPU, p.GPU) {
			gpus = max(gpus, p.GPUs)
		}
	}
	return gpus, len(allowed) < len(a.Config().Pools)
}
