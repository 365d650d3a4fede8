package placement

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Shortage is what keeps a request from being placed now.
type Shortage struct {
	Code gang.Code
	Match
}

// Match is the domain that comes nearest to having room for a request.
type Match struct {
	Domain *cluster.Domain
	Model  string
	Nodes  int // with enough free GPUs there
}

// WaitCode finds in one word why a request that does not fit does not: for plain ones
// of an outline it is the same word.
func (pl *Placer) WaitCode(r Request) gang.Code {
	r = pl.Relax(r)
	if !pl.counted(&r) {
		return pl.lacks(r)
	}
	key := outline{members: r.Members, perNode: r.PerNode, require: r.Require, model: r.GPU}
	c, known := pl.codes[key]
	if !known || c.version != pl.cluster.Version() {
		c = codeOf{pl.cluster.Version(), pl.lacks(r)}
		if len(pl.codes) >= maxCachedCodes {
			clear(pl.codes)
		}
		pl.codes[key] = c
	}
	return c.code
}

// counted requests are answered by the counts of the domains, whichever model
// they get.
func (pl *Placer) counted(r *Request) bool {
	return r.PerNode > 0 && r.Missing == "" &&
		!slices.ContainsFunc(pl.ModelsFor(*r), func(model string) bool { return !pl.Exact(r, model) })
}

// codeOf is why the requests of an outline have no room in a state of the cluster.
type codeOf struct {
	version uint64
	code    gang.Code
}

func (pl *Placer) Diagnose(r Request) Shortage {
	r = pl.Relax(r)
	return Shortage{pl.lacks(r), pl.nearest(r)}
}

// lacks finds what a request has too little of.
func (pl *Placer) lacks(r Request) gang.Code {
	switch {
	case r.PerNode == 0: // no node was ever seen that could tell
		return gang.CodeCapacity
	case r.Missing != "":
		return gang.CodeTopology
	case r.GPU != "" && pl.cluster.Root().GPUs(cluster.Usable, r.GPU) == 0:
		return gang.CodeGPUModel
	case r.Within.Restricts() && !pl.CouldRun(r) && pl.CouldRun(r.unrestricted()):
		return gang.CodeConstraint
	}
	var free room
	models := pl.ModelsFor(r)
	for _, model := range models {
		free.all = max(free.all, pl.suitable(pl.cluster.Root(), r, model))
	}
	anyMemory := r
	anyMemory.MemoryMiB = 0
	pl.Descend(pl.cluster.Root(), -1, r.Require, func(*cluster.Domain) bool { return true }, func(d *cluster.Domain) {
		mixed := 0
		for _, model := range models {
			free.near = max(free.near, pl.suitable(d, r, model))
			n := pl.enough(d, r, model)
			free.fits = free.fits || n >= r.Members
			if r.MemoryMiB > 0 {
				n = pl.enough(d, anyMemory, model)
			}
			mixed += n
		}
		free.mixed = free.mixed || mixed >= r.Members
	})
	return free.code(r.Members * r.PerNode)
}

// room is how many GPUs are free of the one model that has most with memory
// enough: in all, and in one domain of the level that is required. Such a domain
// has nodes enough that could take a member: of one model with that memory (fits),
// or if neither model nor memory mattered (mixed).
type room struct {
	all, near   int
	fits, mixed bool
}

func (f room) code(need int) gang.Code {
	switch {
	case f.mixed && !f.fits:
		return gang.CodeGPUModel
	case f.all < need:
		return gang.CodeCapacity
	case f.near < need:
		return gang.CodeTopology
	default:
		return gang.CodeFragmented
	}
}

// nearest finds the domain that comes nearest to having room, of the models that
// could hold the request: others have nothing that it waits for.
func (pl *Placer) nearest(r Request) Match {
	root := pl.cluster.Root()
	best := Match{Domain: root, Model: r.GPU, Nodes: -1}
	if r.PerNode == 0 || r.Missing != "" {
		return best
	}
	for _, model := range pl.holders(r) {
		pl.Descend(root, -1, r.Require, func(*cluster.Domain) bool { return true }, func(d *cluster.Domain) {
			if n := pl.enough(d, r, model); n > best.Nodes {
				best = Match{Domain: d, Model: model, Nodes: n}
			}
		})
	}
	return best
}

// holders lists the models that could hold a request: with what is in order now,
// or else with all that there is.
func (pl *Placer) holders(r Request) []string {
	models := pl.ModelsFor(r)
	for _, v := range []cluster.View{cluster.Usable, cluster.Total} {
		could := slices.DeleteFunc(slices.Clone(models), func(model string) bool {
			return len(pl.sufficient(r.anywhere(), model, r.Require, v)) == 0
		})
		if len(could) > 0 {
			return could
		}
	}
	return models // of nodes that are gone
}

// suitable counts the free GPUs of a domain that the request could use if their
// number on each node did not matter; enough counts the nodes that could take a
// member.
func (pl *Placer) suitable(d *cluster.Domain, r Request, model string) int {
	if pl.Exact(&r, model) {
		return d.GPUs(cluster.Free, model)
	}
	gpus := 0
	anywhere := r
	anywhere.PerNode, anywhere.Need = 1, gang.Need{}
	for _, n := range pl.Eligible(d, anywhere, model, cluster.Free) {
		if !LacksRoom(n, r) {
			gpus += n.Free().Count()
		}
	}
	return gpus
}

// LacksRoom reports whether a node has GPUs for a member of a request, and not
// the CPU and memory.
func LacksRoom(n *cluster.Node, r Request) bool {
	return n.Free().Count() >= r.PerNode && !n.Fits(cluster.Free, r.Need)
}

func (pl *Placer) enough(d *cluster.Domain, r Request, model string) int {
	if pl.Exact(&r, model) {
		return d.NodesWith(cluster.Free, model, r.PerNode)
	}
	return len(pl.Eligible(d, r, model, cluster.Free))
}

// outline is the part of a plain request that determines its wait code.
type outline struct {
	members, perNode, require int
	model                     string
}

// maxCachedCodes bounds the cache of wait codes.
const maxCachedCodes = 1024
