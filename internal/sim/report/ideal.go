package report

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang/gpumodel"
)

// clusterSpeeds holds the properties that determine a gang's run time on an otherwise idle cluster.
type clusterSpeeds struct {
	memoryMiB map[string]int                // memoryMiB maps a GPU model to its largest memory size.
	speed     map[string]map[string]float64 // speed maps a model, and then a GPU model, to a relative speed.
}

func newClusterSpeeds(s *config.Scenario) clusterSpeeds {
	c := clusterSpeeds{make(map[string]int), make(map[string]map[string]float64)}
	for _, n := range s.Nodes {
		for _, g := range n.GPUs {
			c.memoryMiB[g.Model] = max(c.memoryMiB[g.Model], g.MemoryMiB)
		}
	}
	for _, p := range s.Capacity.Pools {
		c.memoryMiB[p.GPU] = max(c.memoryMiB[p.GPU], p.GPUMemoryMiB)
	}
	for _, m := range s.Rules.Models {
		c.speed[m.Name] = m.Speed
	}
	return c
}

// idealRunTime returns a gang's run time with its weights loaded, on the fastest GPUs that it may use, at its fastest size.
func (c clusterSpeeds) idealRunTime(g *config.ScenarioGang) time.Duration {
	fastest := 0.0
	for gpu, memory := range c.memoryMiB {
		if !gpumodel.Matches(g.Spec.GPU, gpu) || gpumodel.NominalMemory(memory) < g.Spec.GPUMemoryMiB {
			continue
		}
		fastest = max(fastest, gpumodel.Speed(c.speed[g.Spec.Model], gpu))
	}
	if fastest == 0 { // no GPU in the cluster suits the gang
		fastest = 1
	}
	sizeSpeedup := 1.0
	for _, s := range g.Spec.Elastic {
		sizeSpeedup = max(sizeSpeedup, g.Spec.SpeedAt(s.GPUs))
	}
	return time.Duration(math.Round(float64(g.Duration) / fastest / sizeSpeedup))
}
