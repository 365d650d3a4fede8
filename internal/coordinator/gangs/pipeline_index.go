package gangs

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// gangGroup is the target of a dependency: one gang, or the elements of an array.
type gangGroup struct {
	gangs                  []*Gang // the gangs that are in Consul, sorted by array index
	size, ended, succeeded int
}

func (group *gangGroup) count(g *Gang, n int) {
	if g.rec.State.Terminal() {
		group.ended += n
	}
	if g.rec.State == gang.Succeeded {
		group.succeeded += n
	}
}

func (group *gangGroup) complete() bool { return len(group.gangs) == group.size }

// groupID returns the ID of the gang's array, or the gang's own ID if it is not in an array.
func (g *Gang) groupID() gang.ID {
	if g.rec.Array != nil {
		return g.rec.Array.ID
	}
	return g.rec.ID
}

// MaxParallel returns the concurrency limit of the gang's array, or 0.
func (g *Gang) MaxParallel() int {
	if g.rec.Array == nil {
		return 0
	}
	return g.rec.Array.MaxParallel
}

// group returns the gang or array with an ID. For an unknown ID, it returns an incomplete group.
func (x *Index) group(id gang.ID) gangGroup {
	if array := x.pipelines.arrays[id]; array != nil {
		return *array
	}
	group := gangGroup{size: 1}
	if g := x.Get(id); g != nil {
		group.gangs = []*Gang{g}
		group.count(g, 1)
	}
	return group
}

// pipelineIndex tracks arrays and dependencies. It is derived from the gangs' records.
type pipelineIndex struct {
	arrays map[gang.ID]*gangGroup
	// dependents counts the gangs that have not ended and depend on another. The first key is the ID of the
	// dependency, and the second is the dependent gang's groupID.
	dependents map[gang.ID]map[gang.ID]int
	// due holds the groups whose blocked gangs must be reevaluated.
	due map[gang.ID]bool
}

func (x *pipelineIndex) add(g *Gang) {
	if element := g.rec.Array; element != nil {
		if x.arrays[element.ID] == nil {
			x.arrays[element.ID] = &gangGroup{size: element.Size}
		}
		array := x.arrays[element.ID]
		array.gangs = insertBySeq(array.gangs, g)
		array.count(g, 1)
	}
	if !g.rec.State.Terminal() {
		x.countDependent(g, 1)
		x.revisit(g)
	}
}

func (x *pipelineIndex) countDependent(g *Gang, n int) {
	for _, d := range g.spec.After {
		id := gang.ID(d.Gang)
		if x.dependents[id] == nil {
			x.dependents[id] = make(map[gang.ID]int)
		}
		groups := x.dependents[id]
		groups[g.groupID()] += n
		if groups[g.groupID()] == 0 {
			delete(groups, g.groupID())
		}
		if len(groups) == 0 {
			delete(x.dependents, id)
		}
	}
}

// revisit marks g's group as due, after a change that may unblock g or another element of its array.
func (x *pipelineIndex) revisit(g *Gang) {
	if g.rec.Blocked || g.MaxParallel() > 0 {
		x.due[g.groupID()] = true
	}
}

func (x *pipelineIndex) recordEnd(g *Gang) {
	x.countDependent(g, -1)
	x.revisit(g)
	x.revisitDependents(g.rec.ID)
	if g.rec.Array == nil {
		return
	}
	array := x.arrays[g.rec.Array.ID]
	array.count(g, 1)
	firstFailure := g.rec.State != gang.Succeeded && array.ended == array.succeeded+1
	if firstFailure || array.ended == len(array.gangs) {
		x.revisitDependents(g.rec.Array.ID)
	}
}

func (x *pipelineIndex) revisitDependents(dependency gang.ID) {
	for id := range x.dependents[dependency] {
		x.due[id] = true
	}
}

func (x *pipelineIndex) remove(g *Gang) {
	if g.rec.Array == nil {
		return
	}
	array := x.arrays[g.rec.Array.ID]
	array.count(g, -1)
	array.gangs = slices.DeleteFunc(array.gangs, func(e *Gang) bool { return e == g })
	if len(array.gangs) == 0 {
		delete(x.arrays, g.rec.Array.ID)
	}
}

// MustStayInConsul reports whether an ended gang must stay in Consul. It must while it is part of an unfinished
// pipeline, or its webhook event is not stored yet.
func (x *Index) MustStayInConsul(g *Gang) bool {
	return x.unannounced[g.groupID()] || x.InLivePipeline(g)
}

// InLivePipeline reports whether a gang that has not ended depends on g, or is in the same array.
func (x *Index) InLivePipeline(g *Gang) bool {
	array := x.pipelines.arrays[g.groupID()]
	return x.pipelines.dependents[g.rec.ID] != nil ||
		array != nil && (array.ended < len(array.gangs) || x.pipelines.dependents[g.groupID()] != nil)
}

// Elements returns the gang with this ID, or the elements of the array with this ID, sorted by index.
func (x *Index) Elements(id gang.ID) []*Gang { return x.group(id).gangs }
