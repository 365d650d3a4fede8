package placement

import (
	"math"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Shortage describes why a request cannot be placed now.
type Shortage struct {
	Code client.WaitCode
	Match
}

// Match is the domain that comes closest to fitting a request.
type Match struct {
	Domain *cluster.Domain
	Model  string
	Nodes  int // the domain's nodes that have enough free GPUs
}

// WaitCode returns why a request does not fit.
func (pl *Placer) WaitCode(r Request) client.WaitCode {
	r = pl.RelaxAvoid(r)
	return pl.shortageCode(&r)
}

// Diagnose returns the WaitCode and the domain that comes closest to fitting the request.
func (pl *Placer) Diagnose(r Request) Shortage {
	r = pl.RelaxAvoid(r)
	return Shortage{pl.shortageCode(&r), pl.nearest(r)}
}

// shortageCode returns the wait code for the resource that a request lacks.
func (pl *Placer) shortageCode(r *Request) client.WaitCode {
	switch {
	case r.PerNode == 0: // The member size is unknown until a node reports its GPUs.
		return client.WaitCapacity
	case r.Missing != "":
		return client.WaitTopology
	case r.GPU != "" && !slices.ContainsFunc(pl.ModelsFor(*r), pl.hasUsable):
		return client.WaitGPUModel
	case r.Within.Restricts() && !pl.Fits(*r, cluster.Usable) && pl.CouldRun(r.unrestricted()):
		return client.WaitConstraint
	case pl.needsOtherGPUs(r):
		return client.WaitGPUModel
	case !pl.hasGPUs(r, -1):
		return client.WaitCapacity
	case r.Require >= 0 && !pl.hasGPUs(r, r.Require):
		return client.WaitTopology
	}
	return client.WaitFragmented
}

func (pl *Placer) hasUsable(model string) bool {
	return pl.cluster.Root().GPUs(cluster.Usable, model) > 0
}

// needsOtherGPUs reports whether a request has enough nodes in a required domain only if
// it mixes GPU models or accepts less GPU memory.
func (pl *Placer) needsOtherGPUs(r *Request) bool {
	models := pl.ModelsFor(*r)
	if len(models) == 1 && r.MemoryMiB <= pl.cluster.LeastMemory(models[0]) {
		return false
	}
	anyMemory := *r
	anyMemory.MemoryMiB = 0
	if !pl.hasMembers(&anyMemory, models) {
		return false
	}
	for i := range models {
		if pl.hasMembers(r, models[i:i+1]) {
			return false
		}
	}
	return true
}

// hasMembers reports whether a required domain has a free node of any of the models for
// each member, ignoring segments.
func (pl *Placer) hasMembers(r *Request, models []string) bool {
	return anyDomain(pl.cluster.Root(), r.Require, func(d *cluster.Domain) bool {
		nodes := 0
		for _, model := range models {
			if d.NodesWith(cluster.Free, model, r.PerNode) > 0 {
				f := pl.filter(r, model, cluster.Free)
				nodes += f.count(d, 1, r.Members)
			}
		}
		return nodes >= r.Members
	}, always)
}

// hasGPUs reports whether a domain of a level has enough free GPUs of one model for a request. It ignores how those
// GPUs are divided among nodes.
func (pl *Placer) hasGPUs(r *Request, level int) bool {
	need := r.Members * r.PerNode
	for _, model := range pl.ModelsFor(*r) {
		if anyDomain(pl.cluster.Root(), level,
			func(d *cluster.Domain) bool { return d.GPUs(cluster.Free, model) >= need },
			func(d *cluster.Domain) bool {
				return pl.CountsSuffice(r, model) || pl.countSuitable(d, r, model, need) >= need
			}) {
			return true
		}
	}
	return false
}

// countSuitable counts a domain's free GPUs on nodes that a request accepts. It may stop once it reaches limit.
func (pl *Placer) countSuitable(d *cluster.Domain, r *Request, model string, limit int) int {
	anywhere := *r
	anywhere.PerNode = 1
	anywhere.Need = gang.Need{}
	f := pl.filter(&anywhere, model, cluster.Free)
	gpus := 0
	f.nodes(d, func(n *cluster.Node) bool {
		if !LacksResources(n, *r) {
			gpus += n.Free().Count()
		}
		return gpus < limit
	})
	return gpus
}

// nearest returns the domain that comes closest to fitting a request. It considers only the GPU models that could run
// the request.
func (pl *Placer) nearest(r Request) Match {
	root := pl.cluster.Root()
	best := Match{Domain: root, Model: r.GPU, Nodes: -1}
	if r.PerNode == 0 || r.Missing != "" {
		return best
	}
	for _, model := range pl.capableModels(r) {
		f := pl.filter(&r, model, cluster.Free)
		pl.Descend(root, -1, r.Require, always, func(d *cluster.Domain) {
			if n := f.count(d, 1, math.MaxInt); n > best.Nodes {
				best = Match{Domain: d, Model: model, Nodes: n}
			}
		})
	}
	return best
}

// capableModels returns the GPU models that could run a request on the usable nodes or, failing that, on all nodes.
func (pl *Placer) capableModels(r Request) []string {
	r = r.withoutAvoid()
	models := pl.ModelsFor(r)
	for _, v := range []cluster.View{cluster.Usable, cluster.Total} {
		capable := slices.DeleteFunc(slices.Clone(models), func(model string) bool {
			return !pl.visitSufficient(pl.filter(&r, model, v), r.Require, always)
		})
		if len(capable) > 0 {
			return capable
		}
	}
	return models // The nodes that could run the request are gone.
}

// LacksResources reports whether a node has enough free GPUs for a member, but not enough CPU or memory.
func LacksResources(n *cluster.Node, r Request) bool {
	return n.Free().Count() >= r.PerNode && !n.Fits(cluster.Free, r.Need)
}
