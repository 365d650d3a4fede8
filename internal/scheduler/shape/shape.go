package shape

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Shape holds everything that determines where a gang fits. Pending gangs with the same Key share one Shape, so that
// searches can be done once for all of them.
type Shape struct {
	Key string
	// Sizes has the preferred size first, then the others from the largest. Their run
	// times differ from gang to gang: see SizesFor.
	Sizes []placement.Size
	Model string
	Lane  string // the key of the warm lanes that the shape's gangs can use
	// Load is the startup time in a new lane. An open lane that switches to the model takes read if the weights
	// are on disk, and Wake if they are parked in host RAM.
	Load, read, Wake time.Duration
	Speed            map[string]float64
	// LoadMatters is set if the price of an option includes the time to load the model and the cost of evicting
	// other models.
	LoadMatters bool
	Warmup      bool
	// queued counts the shape's pending gangs, and users counts its pending and running gangs.
	queued, users int
}

// Unresolved reports whether the shape was created before any suitable node was known, so that its member size is unknown.
func (s *Shape) Unresolved() bool { return s.Sizes[0].PerNode == 0 }

// Pool returns the pool from which a size takes its lanes.
func (s *Shape) Pool(size *placement.Size) cluster.Pool {
	return cluster.Pool{Model: s.Lane, Width: size.PerNode}
}

// Uses reports whether any size takes its lanes from a pool.
func (s *Shape) Uses(pool cluster.Pool) bool {
	for i := 0; s.Lane == pool.Model && i < len(s.Sizes); i++ {
		if s.Sizes[i].PerNode == pool.Width {
			return true
		}
	}
	return false
}

// SpeedOn returns the speed of the shape's model on a GPU model.
func (s *Shape) SpeedOn(gpu string) float64 { return gpumodel.Speed(s.Speed, gpu) }

// SizesFor returns the sizes with the run times of one gang.
func (s *Shape) SizesFor(spec *gang.Spec) []placement.Size {
	if len(spec.Elastic) == 0 {
		return s.Sizes
	}
	runTime := func(gpus int) float64 {
		if at := slices.IndexFunc(spec.Elastic, func(size gang.Size) bool { return size.GPUs == gpus }); at >= 0 {
			return float64(spec.Elastic[at].Run)
		}
		return 0
	}
	sizes := slices.Clone(s.Sizes)
	for i := range sizes {
		if run := runTime(sizes[i].GPUs()); run > 0 {
			sizes[i].Slower = run / runTime(spec.GPUs)
		}
	}
	return sizes
}
