package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// shape is everything that determines where a gang fits.
type shape struct {
	key string
	// sizes has the preferred size first, then the others from the largest. Their run
	// times differ from gang to gang: see sizesFor.
	sizes []placement.Size
	model string
	lane  string // the key of the warm lanes that it can use
	// load is the startup time in a new lane. A lane that switches to the model takes read if that
	// is on disk, and wake if it is parked.
	load, read, wake time.Duration
	speed            map[string]float64
	// loadMatters is set if the price of an option includes loading and eviction.
	loadMatters bool
	warmup      bool
	// queued counts the pending gangs, and users the running ones as well.
	queued, users int
}

// unresolved shapes were made before any node could tell how large their members are.
func (s *shape) unresolved() bool { return s.sizes[0].PerNode == 0 }

// pool returns the pool from which a size takes its lanes.
func (s *shape) pool(z *placement.Size) cluster.Pool {
	return cluster.Pool{Model: s.lane, Width: z.PerNode}
}

// uses reports whether any size takes its lanes from a pool.
func (s *shape) uses(pool cluster.Pool) bool {
	for i := 0; s.lane == pool.Model && i < len(s.sizes); i++ {
		if s.sizes[i].PerNode == pool.Width {
			return true
		}
	}
	return false
}

func (s *shape) speedOn(gpu string) float64 { return gang.GPUSpeed(s.speed, gpu) }

// sizesFor returns the sizes with the run times of one gang.
func (s *shape) sizesFor(spec *gang.Spec) []placement.Size {
	if len(spec.Elastic) == 0 {
		return s.sizes
	}
	runTime := func(gpus int) float64 {
		if at := slices.IndexFunc(spec.Elastic, func(z gang.Size) bool { return z.GPUs == gpus }); at >= 0 {
			return float64(spec.Elastic[at].Run)
		}
		return 0
	}
	sizes := slices.Clone(s.sizes)
	for i := range sizes {
		if run := runTime(sizes[i].GPUs()); run > 0 {
			sizes[i].Slower = run / runTime(spec.GPUs)
		}
	}
	return sizes
}

// shapeTable interns the shapes of pending gangs.
type shapeTable struct {
	feasibility
	models *modelTable
	byKey  map[string]*shape
}

func newShapeTable(f feasibility, models *modelTable) *shapeTable {
	return &shapeTable{feasibility: f, models: models, byKey: make(map[string]*shape)}
}

// of returns the shape of a gang. Its error is a *gang.RefusedError.
func (t *shapeTable) of(g Gang) (*shape, error) {
	s, gpus := g.Spec, gpuCounts(g)
	lane, loadMatters := t.models.laneKey(s.LaneKey()), t.models.loadMatters(g)
	key := fmt.Sprintf("%v %d %d %q %d %v %v %q %q %q %t %t %t",
		gpus, s.GPUs, s.GPUsPerNode, s.GPU, s.GPUMemoryMiB, s.MemberNeed, s.Topology, lane, g.Avoid, g.Within, s.Checkpoint != nil, s.Warmup, loadMatters)
	if s.Topology.Require == "" && t.require.level >= 0 {
		key += " in " + t.require.name
	}
	if s.Sharing() > 1 { // other keys stay as they are in recorded snapshots
		key += fmt.Sprint(" shared by ", s.Sharing())
	}
	known := t.byKey[key]
	if known != nil && !known.unresolved() {
		return known, nil
	}
	sh := &shape{key: key, model: s.Model, lane: lane, loadMatters: loadMatters, warmup: s.Warmup}
	t.models.measure(sh)
	var refused error
	for _, n := range gpus {
		switch r, err := t.request(g, n); {
		case err != nil:
			refused = cmp.Or(refused, err)
		case r.PerNode == 0 || r.GPUs() == n:
			sh.sizes = append(sh.sizes, placement.Size{Request: r, Slower: 1})
		}
	}
	switch {
	case len(sh.sizes) == 0:
		return nil, cmp.Or(refused, gang.Unschedulable.Refuse("gpus_per_node", "no size of the gang is a multiple of %d", s.GPUsPerNode))
	case known != nil && sh.unresolved():
		return known, nil
	}
	return sh, nil
}

// gpuCounts lists the sizes at which a gang may start, in the order of shape.sizes.
func gpuCounts(g Gang) []int {
	counts := []int{g.Spec.GPUs}
	for _, z := range slices.Backward(g.Spec.Elastic) {
		if z.GPUs != g.Spec.GPUs {
			counts = append(counts, z.GPUs)
		}
	}
	if slices.Contains(counts, g.Only) {
		return []int{g.Only}
	}
	return counts
}

// enqueue counts a pending gang of a shape, and dequeue undoes that.
func (t *shapeTable) enqueue(s *shape) {
	if s.queued++; s.queued == 1 {
		t.byKey[s.key] = s
	}
	t.use(s)
}

func (t *shapeTable) dequeue(s *shape) {
	if s.queued--; s.queued == 0 && t.byKey[s.key] == s {
		delete(t.byKey, s.key)
	}
	t.release(s)
}

// use tells the cluster to expect members of every size, for as long as a gang of the
// shape is pending or running.
func (t *shapeTable) use(s *shape) {
	if s.users++; s.users == 1 {
		s.eachNeed(t.cluster.Expect)
	}
}

func (t *shapeTable) release(s *shape) {
	if s.users--; s.users == 0 {
		s.eachNeed(t.cluster.Dismiss)
	}
}

// amend gives a running gang a private copy of its shape, with a change to every size.
func (t *shapeTable) amend(s *shape, change func(*placement.Request)) *shape {
	private := *s
	private.sizes, private.queued, private.users = slices.Clone(s.sizes), 0, 0
	for i := range private.sizes {
		change(&private.sizes[i].Request)
	}
	t.use(&private)
	t.release(s)
	return &private
}

func (s *shape) eachNeed(visit func(need gang.Need, gpus int)) {
	for _, z := range s.sizes {
		if z.PerNode > 0 {
			visit(z.Need, z.PerNode)
		}
	}
}
