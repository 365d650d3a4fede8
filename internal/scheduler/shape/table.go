package shape

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Table interns the shapes of pending gangs.
type Table struct {
	Feasibility
	models *Models
	ByKey  map[string]*Shape
	// WindowKey returns a suffix for a gang's key, so that tenant windows treat all gangs of a shape alike. It may be nil.
	WindowKey func(contract.Gang) string
}

// NewTable returns a table without shapes.
func NewTable(f Feasibility, models *Models) *Table {
	return &Table{Feasibility: f, models: models, ByKey: make(map[string]*Shape)}
}

// Of returns the shape of a gang. Its error is a *gang.RefusedError.
func (t *Table) Of(g contract.Gang) (*Shape, error) {
	s := g.Spec
	gpus := gpuCounts(g)
	lane := t.models.LaneKey(s.LaneKey())
	loadMatters := t.models.LoadMatters(g)
	key := fmt.Sprintf("%v %d %d %q %d %v %v %q %q %q %t %t %t",
		gpus, s.GPUs, s.GPUsPerNode, s.GPU, s.GPUMemoryMiB, s.MemberNeed, s.Topology, lane, g.Avoid, g.Within, s.Checkpoint != nil, s.Warmup, loadMatters)
	if s.Topology.Require == "" && t.Require.Level >= 0 {
		key += " in " + t.Require.name
	}
	if s.Sharing() > 1 { // Only such keys get this suffix, so that all other keys still match recorded snapshots.
		key += fmt.Sprint(" shared by ", s.Sharing())
	}
	if g.Upload == contract.UploadAtHome {
		key += fmt.Sprintf(" at %q", g.Home)
	}
	if t.WindowKey != nil {
		key += t.WindowKey(g)
	}
	known := t.ByKey[key]
	if known != nil && !known.Unresolved() {
		return known, nil
	}
	sh := &Shape{Key: key, Model: s.Model, Lane: lane, LoadMatters: loadMatters, Warmup: s.Warmup}
	t.models.SetTimes(sh)
	var refused error
	for _, n := range gpus {
		switch r, err := t.Request(g, n); {
		case err != nil:
			refused = cmp.Or(refused, err)
		case r.PerNode == 0 || r.GPUs() == n:
			sh.Sizes = append(sh.Sizes, placement.Size{Request: r, Slower: 1})
		}
	}
	switch {
	case len(sh.Sizes) == 0:
		return nil, cmp.Or(refused, gang.Unschedulable.Refuse("gpus_per_node", "no size of the gang is a multiple of %d", s.GPUsPerNode))
	case known != nil && sh.Unresolved():
		return known, nil
	}
	return sh, nil
}

// gpuCounts returns the sizes at which a gang may start, in the order of Shape.Sizes.
func gpuCounts(g contract.Gang) []int {
	counts := []int{g.Spec.GPUs}
	for _, size := range slices.Backward(g.Spec.Elastic) {
		if size.GPUs != g.Spec.GPUs {
			counts = append(counts, size.GPUs)
		}
	}
	if slices.Contains(counts, g.Only) {
		return []int{g.Only}
	}
	return counts
}

// Enqueue counts a pending gang of a shape, and interns the shape.
func (t *Table) Enqueue(s *Shape) {
	s.queued++
	if s.queued == 1 {
		t.ByKey[s.Key] = s
	}
	t.Use(s)
}

// Dequeue undoes Enqueue.
func (t *Table) Dequeue(s *Shape) {
	s.queued--
	if s.queued == 0 && t.ByKey[s.Key] == s {
		delete(t.ByKey, s.Key)
	}
	t.Release(s)
}

// Use counts a pending or running gang of a shape. While a shape is in use, the needs of all its sizes are registered
// with the cluster.
func (t *Table) Use(s *Shape) {
	s.users++
	if s.users == 1 {
		s.eachNeed(t.Cluster.AddNeed)
	}
}

// Release undoes Use.
func (t *Table) Release(s *Shape) {
	s.users--
	if s.users == 0 {
		s.eachNeed(t.Cluster.RemoveNeed)
	}
}

// Amend returns a private copy of a running gang's shape, with change applied to every size. The copy replaces s as
// the shape in use.
func (t *Table) Amend(s *Shape, change func(*placement.Request)) *Shape {
	private := *s
	private.Sizes = slices.Clone(s.Sizes)
	private.queued = 0
	private.users = 0
	for i := range private.Sizes {
		change(&private.Sizes[i].Request)
	}
	t.Use(&private)
	t.Release(s)
	return &private
}

func (s *Shape) eachNeed(visit func(need gang.Need, gpus int)) {
	for _, size := range s.Sizes {
		if size.PerNode > 0 {
			visit(size.Need, size.PerNode)
		}
	}
}
