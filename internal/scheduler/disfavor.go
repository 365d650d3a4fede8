package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// steer moves a gang that is about to start off as many of its disfavored nodes as free GPUs
// allow, worst first. It gives up warm lanes and a narrower domain for that.
func (e *Engine) steer(w *waiter, found *placement.Result) *placement.Result {
	if len(w.Disfavor) == 0 {
		return found
	}
	size := found.Size
	size.Warm = ""
	without := e.placer.Relax(size.Request).Avoid
	for _, id := range w.Disfavor {
		z := size
		z.Avoid = append(slices.Clone(without), id)
		if usesAny(found.Members, z.Avoid) {
			other, _ := e.fit(w, []placement.Size{z})
			if other == nil || usesAny(other.Members, z.Avoid) {
				continue
			}
			found, other.Size = other, size
		}
		without = z.Avoid
	}
	return found
}

func usesAny(p gang.Placement, nodes []string) bool {
	return slices.ContainsFunc(p, func(m gang.Member) bool { return slices.Contains(nodes, m.Node) })
}

// declinesRoom reports whether a gang would fit on free GPUs of nodes that it both avoids and
// disfavors. It must not preempt then.
func (e *Engine) declinesRoom(w *waiter) bool {
	disfavored := func(id string) bool { return slices.Contains(w.Disfavor, id) }
	if !slices.ContainsFunc(w.Avoid, disfavored) {
		return false
	}
	return slices.ContainsFunc(w.shape.sizes, func(z placement.Size) bool {
		z.Avoid = slices.DeleteFunc(slices.Clone(w.Avoid), disfavored)
		return z.PerNode > 0 && e.placer.Fits(e.placer.Relax(z.Request), cluster.Free)
	})
}
