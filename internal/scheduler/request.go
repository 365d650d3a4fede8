package scheduler

import (
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// request turns one size of a gang into what placement needs. A size below
// gpus_per_node is one member. The error is a *gang.RefusedError: the cluster,
// with everything in order and idle, could never run it.
func (e *Engine) request(g Gang, gpus int) (placement.Request, error) {
	s := g.Spec
	r := placement.Request{PerNode: s.GPUsPerNode, GPU: s.GPU, MemoryMiB: s.GPUMemoryMiB, Need: s.MemberNeed, Segment: s.Topology.Segment,
		Require: -1, Narrowest: len(e.cluster.Levels()) - 1, Avoid: g.Avoid, Within: e.cluster.Subsets(g.Within), NoSpot: s.Checkpoint == nil}
	for _, l := range []struct {
		field, name string
		into        *int
	}{{"require", s.Topology.Require, &r.Require}, {"prefer", s.Topology.Prefer, &r.Narrowest}} {
		if l.name == "" {
			continue
		}
		at, known := e.cluster.Level(l.name)
		if !known && g.Accepted {
			if l.into == &r.Require {
				r.Missing = l.name
			}
			continue
		}
		if !known {
			return r, gang.UnknownLevel.Refuse("topology."+l.field, "the cluster has no level %q: it has %s, widest first", l.name, strings.Join(e.cluster.Levels(), ", "))
		}
		*l.into = at
	}
	r.Narrowest = max(r.Narrowest, r.Require)
	if r.PerNode == 0 {
		r.PerNode = s.PerNode(e.placer.LargestNode(s))
	}
	if gpus < r.PerNode {
		r.PerNode = gpus
	}
	r.Members = gpus / max(r.PerNode, 1)
	if r.Segment > 0 && r.Members%r.Segment != 0 {
		r.Segment = 0 // a smaller size has none
	}
	if !g.Accepted && (r.PerNode == 0 || !e.placer.EverFits(r)) {
		return r, e.neverFits(s, r)
	}
	return r, nil
}

// Check tells whether the cluster, with everything in order and idle, could
// run the gang, and returns the GPUs that each of its members would have. It
// leaves nothing behind. Its error is a *gang.RefusedError.
func (e *Engine) Check(s gang.Spec) (perNode int, err error) {
	if !e.offers(s.Tier) {
		return 0, e.noTier(s.Tier)
	}
	unknown := e.unknown
	w, err := e.newWaiter(Gang{Spec: &s}, e.tier(s.Tier))
	e.ledger.Prune(e.now)
	if e.unknown = unknown; err != nil {
		return 0, err
	}
	e.forgetShape(w.shape)
	return w.shape.sizes[0].PerNode, nil
}
