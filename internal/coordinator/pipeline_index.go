package coordinator

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// gangGroup is what a dependency names: one gang, or the elements of an array.
type gangGroup struct {
	gangs []*entry // those in Consul, by index
	size  int
	// ended and succeeded count gangs.
	ended, succeeded int
}

func (group *gangGroup) count(g *entry, n int) {
	if g.rec.State.Terminal() {
		group.ended += n
	}
	if g.rec.State == gang.Succeeded {
		group.succeeded += n
	}
}

func (group *gangGroup) complete() bool { return len(group.gangs) == group.size }

// groupID names the gang's array or, without one, the gang.
func (g *entry) groupID() gang.ID {
	if g.rec.Array != nil {
		return g.rec.Array.ID
	}
	return g.rec.ID
}

// group returns the gang or array with an ID. An unknown one is incomplete.
func (t *gangTable) group(id gang.ID) gangGroup {
	if array := t.pipelines.arrays[id]; array != nil {
		return *array
	}
	group := gangGroup{size: 1}
	if g := t.get(id); g != nil {
		group.gangs = []*entry{g}
		group.count(g, 1)
	}
	return group
}

// pipelineIndex tracks arrays and dependencies. It is derived from the gangs' records.
type pipelineIndex struct {
	arrays map[gang.ID]*gangGroup
	// dependants counts live gangs by what they depend on, then by their groupID.
	dependants map[gang.ID]map[gang.ID]int
	// due holds the groups whose blocked gangs need another look.
	due map[gang.ID]bool
}

func newPipelineIndex() pipelineIndex {
	return pipelineIndex{make(map[gang.ID]*gangGroup), make(map[gang.ID]map[gang.ID]int), make(map[gang.ID]bool)}
}

// insertBySeq adds a gang to a list in order of acceptance.
func insertBySeq(list []*entry, g *entry) []*entry {
	at, _ := slices.BinarySearchFunc(list, g.rec.Seq, func(e *entry, seq uint64) int { return cmp.Compare(e.rec.Seq, seq) })
	return slices.Insert(list, at, g)
}

func (x *pipelineIndex) add(g *entry) {
	if of := g.rec.Array; of != nil {
		if x.arrays[of.ID] == nil {
			x.arrays[of.ID] = &gangGroup{size: of.Size}
		}
		array := x.arrays[of.ID]
		array.gangs = insertBySeq(array.gangs, g)
		array.count(g, 1)
	}
	if !g.rec.State.Terminal() {
		x.countDependant(g, 1)
		x.revisit(g)
	}
}

func (x *pipelineIndex) countDependant(g *entry, n int) {
	for _, d := range g.spec.After {
		id := gang.ID(d.Gang)
		if x.dependants[id] == nil {
			x.dependants[id] = make(map[gang.ID]int)
		}
		groups := x.dependants[id]
		if groups[g.groupID()] += n; groups[g.groupID()] == 0 {
			delete(groups, g.groupID())
		}
		if len(groups) == 0 {
			delete(x.dependants, id)
		}
	}
}

// revisit notes a change that may unblock g or another element of its array.
func (x *pipelineIndex) revisit(g *entry) {
	if g.rec.Blocked || g.maxParallel() > 0 {
		x.due[g.groupID()] = true
	}
}

func (x *pipelineIndex) ended(g *entry) {
	x.countDependant(g, -1)
	x.revisit(g)
	x.revisitDependants(g.rec.ID)
	if g.rec.Array == nil {
		return
	}
	array := x.arrays[g.rec.Array.ID]
	array.count(g, 1)
	firstFailure := g.rec.State != gang.Succeeded && array.ended == array.succeeded+1
	if firstFailure || array.ended == len(array.gangs) {
		x.revisitDependants(g.rec.Array.ID)
	}
}

func (x *pipelineIndex) revisitDependants(of gang.ID) {
	for id := range x.dependants[of] {
		x.due[id] = true
	}
}

func (x *pipelineIndex) remove(g *entry) {
	if g.rec.Array == nil {
		return
	}
	array := x.arrays[g.rec.Array.ID]
	array.count(g, -1)
	if array.gangs = slices.DeleteFunc(array.gangs, func(e *entry) bool { return e == g }); len(array.gangs) == 0 {
		delete(x.arrays, g.rec.Array.ID)
	}
}

func (x *pipelineIndex) takeDue() []gang.ID {
	if len(x.due) == 0 {
		return nil
	}
	ids := sortedIDs(x.due)
	clear(x.due)
	return ids
}

// needs reports whether an ended gang has a live dependant, or a live sibling in its array.
func (x *pipelineIndex) needs(g *entry) bool {
	array := x.arrays[g.groupID()]
	return x.dependants[g.rec.ID] != nil || array != nil && (array.ended < len(array.gangs) || x.dependants[g.groupID()] != nil)
}
